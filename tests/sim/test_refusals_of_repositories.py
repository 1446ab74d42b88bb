"""What is refused between a repository and a disk, after the checks that a command begins with."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store import catalog, cluster_records, differences, stored_disks, stored_pieces
from kvmha.actions.backup_store.catalog import NOT_WHOLE
from kvmha.actions.backup_store.changes_receiver import ChangesReceiver
from kvmha.actions.backup_store.repository import open_repository
from kvmha.errors import UserError
from kvmha.policy.values.units import MIB
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.restic import ResticError
from tests.sim.refusals import assert_call_refused, change_backup
from tests.sim.test_refusals_of_disks import ENCRYPTION
from tests.sim.verbs.backups import REPOSITORY, read_backups, stopped_with_backup


def assert_use_refused(world, use, message, error=UserError):
    """``use`` gets the host, its repository, and the backup of web1."""

    def call(host):
        restic = open_repository(host, cluster_records.read_known(host).settings)
        (backup,) = catalog.find_backups(restic, "web1")
        use(host, restic, backup)

    snapshots = world.nodes["n1"].files.get(f"{REPOSITORY}/config").snapshots
    before = set(snapshots)
    assert_call_refused(world, call, message, error=error)
    assert set(snapshots) == before


def find_disks(host):
    return parse_hard_disks(host.read("/root/web1.xml"))


def without_piece():
    """The backup of web1 lacks the first piece of vda."""
    world = stopped_with_backup()
    (backup,) = read_backups(world, "web1")
    change_backup(world, "n1", REPOSITORY, backup, dict.pop)
    return world


@pytest.mark.parametrize("batch", [4 * MIB, 64 * MIB], ids=["in batches", "at once"])
def test_a_piece_that_is_missing_is_not_restored_as_zeros(monkeypatch, batch):
    def restore(host, restic, backup):
        stored_disks.restore_disk(host, restic, backup, "vda", find_disks(host)["vda"])

    world = without_piece()
    monkeypatch.setitem(stored_pieces.LARGEST, stored_pieces.ON_DISK, batch)
    assert_use_refused(world, restore, NOT_WHOLE)


def test_no_piece_of_a_batch_is_written_if_one_is_missing():
    def read(host, restic, backup):
        stored_pieces.PieceReader(host, restic, backup, "vda", only={0, 1}).read(lambda _data, at: written.append(at))

    written = []
    assert_use_refused(without_piece(), read, "vda lacks 1 part of its data", ResticError)
    assert not written


def test_pieces_are_not_fetched_until_the_disk_of_the_host_is_full():
    def fill():
        volume.free = MIB

    def write(host, restic, backup):
        change = differences.Comparison(restic, None, backup).plan("vda")
        reader = stored_pieces.PieceReader(host, restic, backup, "vda", only=change.pieces, watch=fill)
        reader.read(lambda _data, at: written.append(at))

    written = []
    world = stopped_with_backup()
    volume = world.nodes["n1"].files.get(stored_pieces.ON_DISK).volume
    assert_use_refused(world, write, "/var/tmp: is full", ResticError)
    assert not written


def test_no_differences_are_written_to_a_disk_that_is_too_small():
    def write(host, restic, backup):
        larger = backup.replace(disks={**backup.disks, "vda": 32 * MIB})
        change = differences.Comparison(restic, None, larger).plan("vda")
        differences.write_differences(host, restic, larger, "vda", find_disks(host)["vda"], change)

    assert_use_refused(stopped_with_backup(), write, f"too small: {16 * MIB} bytes")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"uuid": "none"}, "is not a UUID"),
        ({"data": {"vda": MIB, "vdb": MIB}}, "has a different backup with the same date"),
    ],
    ids=["implausible", "same date"],
)
def test_a_wrong_backup_of_another_site_is_not_taken_for_copied(changes, message):
    def copy(host, restic, backup):
        differences.copy_backup(host, restic, restic, backup.replace(**changes))

    assert_use_refused(stopped_with_backup(), copy, message)


def test_sent_changes_are_not_added_to_a_backup_that_lacks_a_piece():
    def receive(host, restic, backup):
        ChangesReceiver(host, restic, backup, find_disks(host))

    assert_use_refused(without_piece(), receive, "is incomplete", ValueError)


def test_sent_changes_of_an_encrypted_disk_are_not_stored_unencrypted():
    def receive(host, restic, backup):
        xml = host.read("/root/web1.xml").replace("<target dev='vdb'", f"{ENCRYPTION}<target dev='vdb'")
        ChangesReceiver(host, restic, backup, parse_hard_disks(xml))

    assert_use_refused(stopped_with_backup(), receive, "would be stored unencrypted", ValueError)


def test_a_backup_of_the_first_format_that_lacks_a_piece_is_not_chosen(monkeypatch):
    def choose(host, restic, backup):
        stored = catalog.Catalog(host, restic, "web1")
        monkeypatch.setattr(stored, "of_guest", lambda _guest: [backup.replace(version=1)])
        stored_disks.choose_backup(stored, "web1")

    assert_use_refused(without_piece(), choose, NOT_WHOLE)
