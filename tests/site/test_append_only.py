"""The last backup of a switch, at a site whose repository is behind rclone's append-only server."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess

import pytest

from kvmha.actions.backup_store import catalog, changes_receiver, differences, disk_comparison
from kvmha.actions.backup_store.changes_receiver import ChangesReceiver
from kvmha.actions.backup_store.store import Preparation, store_view
from kvmha.features.backup import maintenance, removal
from kvmha.storage import layers
from kvmha.tools.restic import Restic
from tests.backup_workplace import MIB, PIECE, Workplace, missing_parts
from tests.backups.guest import UUID

pytestmark = [
    pytest.mark.slow(guards=("sent-backup-in-part",)),
    pytest.mark.timeout(240),
    pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/features/site/"),
]


@pytest.fixture
def place(tmp_path):
    """The home's workplace; ``served`` is the other site's repository."""
    if missing := ", ".join([*missing_parts(), *([] if shutil.which("rclone") else ["rclone"])]):
        pytest.skip(f"needs {missing}")
    place = Workplace(tmp_path)
    folder = place.make_repository("standby").repository
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = "{}:{}".format(*free.getsockname())
    argv = ("rclone", "serve", "restic", "--append-only", "--addr", address, folder)
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) as server:
        try:
            assert any("Serving restic REST API" in line for line in server.stderr)
            repository = f"rest:http://{address}/"
            place.served = Restic(place.host, repository, place.restic.password_file, cache=str(tmp_path / "served"))
            yield place
        finally:
            server.kill()


def store_a_part(place, base, disk, monkeypatch):
    """Have the other site store a backup from sent changes without one piece, and return the home's."""

    def mount_a_part(host, view, stamps, now, mount=changes_receiver.mounted_pieces):
        return mount(host, view, {"vda": {0: stamps["vda"][0]}}, now)

    monkeypatch.setattr(changes_receiver, "mounted_pieces", mount_a_part)
    receiver = ChangesReceiver(place.host, place.served, catalog.find_backups(place.served)[0], {"vda": disk})
    view = place.view(base, [place.write(PIECE, os.urandom(MIB))], uuid=UUID)
    lines = []
    last, _cost = store_view(place.host, place.restic, view, prepared=Preparation(send=lines.append))
    # After an error the receiver does not get the confirmation.
    assert not any(map(receiver.take, lines[:-1]))
    return last


def test_the_backup_is_copied_beside_the_part_that_cannot_be_removed(place, monkeypatch):
    host = place.host
    own = place.served
    place.write(0, os.urandom(MIB))
    base, _cost = store_view(host, place.restic, place.view(uuid=UUID))
    shutil.copy(place.disk, place.folder / "replica")
    disk = layers.plain_disk(host, str(place.folder / "replica"))
    old = differences.copy_backup(host, place.restic, own, base)
    last = store_a_part(place, base, disk, monkeypatch)
    (part,) = (each for each in catalog.Catalog(host, own).backups if each.id != old.id)
    assert not catalog.is_whole(part, own.list_files(part.id))

    new = differences.copy_backup(host, place.restic, own, last)
    differences.write_differences(host, own, new, "vda", disk, differences.Comparison(own, old, new).plan("vda"))
    assert place.digest(place.folder / "replica") == place.digest()
    assert differences.copy_backup(host, place.restic, own, last).id == new.id
    assert [each.id for each in catalog.find_backups(own)] == [old.id, new.id]

    # In a second repository all have other ids.
    offsite = place.make_repository("offsite")
    maintenance.copy_backups(own, offsite)
    _first, copy = catalog.find_backups(offsite)
    assert disk_comparison.is_same_disk(host, offsite, copy, "vda", disk)

    # The prune on the server takes no note away with the part.
    on_server = place.repository("standby")
    unfinished = [each for each in catalog.Catalog(host, on_server).backups if not catalog.is_finished(each)]
    assert [each.id for each in unfinished] == [part.id]
    removal.remove_backups(on_server, unfinished, "")
    assert [each.id for each in catalog.find_backups(own)] == [old.id, new.id]
