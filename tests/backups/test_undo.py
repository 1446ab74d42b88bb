"""A restore in place loses nothing: neither if the backup is damaged, nor if it was the wrong one."""

from __future__ import annotations

import json
import random

import pytest

from kvmha.actions.guest_data import guest_files
from tests.backups.guest import DAY, MIB
from tests.backups.snapshot_commands import SnapshotCommands
from tests.backups.test_maintenance import largest_pack
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/tools/restic/",
)

RESTORE = "restore web1 --confirm web1"


@pytest.fixture
def snapshot(guest, monkeypatch):
    return SnapshotCommands(guest, monkeypatch)


def back_up_and_write(guest, second="b.qcow2"):
    """Return the digests of the backup, whose largest pack has data of vdb, and those of the disks since."""
    guest.define(vda=guest.image("a.qcow2", 1, 16, 2), vdb=guest.image(second, 2, 48, 1))
    (guest.folder / "data").write_bytes(random.Random(1).randbytes(40 * MIB))
    guest.io("vdb", f"write -s {FOLDER}/data 0 40M")
    guest.back_up()
    then = guest.digests()
    for target in guest.disks:
        guest.io(target, "write -P 9 1M 1M")
    return then, guest.digests()


@pytest.mark.parametrize(
    ("second", "words"),
    [("b.qcow2", "not restored, and its data are as they were"), ("b.raw", "verifies the backup first")],
    ids=["taken back", "no snapshot is possible"],
)
def test_a_backup_with_a_damaged_pack_leaves_the_disks_as_they_were(guest, snapshot, second, words):
    _then, before = back_up_and_write(guest, second)
    pack = largest_pack(guest)
    with pack.open("r+b") as file:
        file.seek(pack.stat().st_size // 2)
        file.write(b"xx")
    output = guest.kvmha(RESTORE, code=1)
    assert (guest.digests(), snapshot.is_kept_stopped) == (before, False)
    assert ("ciphertext verification failed" in output, words in output) == (True, True), output
    guest.start()
    assert guest.runs


def test_the_printed_command_undoes_a_restore_for_three_days(guest, snapshot):
    then, before = back_up_and_write(guest)
    output = guest.kvmha(RESTORE)
    assert guest.digests() == then
    (kept,) = snapshot.ids()
    assert f"(kvmha snapshot restore web1 {kept} undoes it)" in output
    guest.ahead_s += 2.9 * DAY
    snapshot("create --due")
    snapshot.restore(kept)
    assert guest.digests() == before
    guest.start()
    guest.ahead_s += 0.2 * DAY
    snapshot("create --due")
    (second,) = snapshot.ids()
    assert second != kept
    guest.sh("qemu-img check -U a.qcow2")


def test_the_undo_brings_back_the_uefi_variables_that_the_restore_has_replaced(guest, snapshot):
    guest.define(vda=guest.image("a.qcow2", 1, 8, 2))
    definition, variables = guest.folder / "web1.xml", guest.folder / "vars.fd"
    firmware = f"<loader type='pflash'>{FOLDER}/code.fd</loader><nvram>{FOLDER}/vars.fd</nvram></os>"
    definition.write_text(definition.read_text().replace("</os>", firmware))
    variables.write_bytes(b"then")
    guest.back_up()
    variables.write_bytes(b"since")

    def read_for_next_start():
        return guest_files.read_stopped_guest_files(guest.node, "web1", {}, definition.read_text())["nvram"]

    undo = json.loads(guest.kvmha(f"{RESTORE} --json"))["undo"]
    assert read_for_next_start() == b"then"
    snapshot.restore(undo["snapshot"])
    assert read_for_next_start() == b"since"


@pytest.mark.slow(rare="a file system with less room than the guest has data")
@pytest.mark.parametrize(("changed", "kept"), [(1, 1), (24, 0)])
def test_with_little_room_the_backup_is_verified_and_compared(guest, snapshot, changed, kept):
    guest.sh("mkdir small; mount -t tmpfs -o size=48M tmpfs small")
    try:
        guest.define(vda=guest.image("small/a.qcow2", 1, 32, 24))
        guest.back_up()
        then = guest.digests()
        guest.io("vda", f"write -P 9 0 {changed}M")
        assert "verifies the backup first" in guest.kvmha(RESTORE)
        assert (guest.digests(), len(snapshot.ids())) == (then, kept)
    finally:
        guest.sh("umount small")
