"""virsh snapshot-revert after a backup, on a real libvirt with kvmha's hook."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from kvmha.features.backup.backup_job import open_running_view
from kvmha.resources.virtual_domain import libvirt_hook
from tests import private_libvirt
from tests.contract.test_backup_job import HOST, PART, base_of, bitmaps, read

pytestmark = [
    pytest.mark.system,
    pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/features/backup/"),
]

CHECKOUT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def libvirt(tmp_path_factory):
    if reason := private_libvirt.missing():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("libvirt")
    text = (CHECKOUT / "packaging/libvirt-hook/kvmha").read_text()
    text = text.replace("/usr/lib/kvmha/libvirt-hook", f"{CHECKOUT}/handlers/libvirt-hook")
    (folder / "hook").write_text(text.replace("/usr/bin/python3", sys.executable))
    daemon = private_libvirt.PrivateLibvirt(folder, "install -D hook etc/hooks/qemu.d/kvmha")
    try:
        with daemon:
            yield daemon
    finally:
        daemon.end()


def back_up(guest):
    with open_running_view(HOST, guest) as (view, _check):
        return view


@pytest.mark.parametrize("is_snapshot_kept", [True, False], ids=["kept", "deleted"])
def test_a_guest_goes_back_to_a_snapshot_from_after_its_backup(libvirt, is_snapshot_kept):
    guest = libvirt.guest(f"back{is_snapshot_kept:d}", vda="qcow2", vdb="qcow2")
    first = back_up(guest)
    libvirt.write(guest.name, 0, 1, 1)
    libvirt.virsh("snapshot-create-as", guest.name, "before")
    libvirt.write(guest.name, 0, 2, 1)
    libvirt.virsh("snapshot-revert", guest.name, "before")
    if not is_snapshot_kept:
        libvirt.virsh("snapshot-delete", guest.name, "before")
    with open_running_view(HOST, guest, base=base_of(first)) as (second, _check):
        assert [disk.changed for disk in second.disks] == [None, None]
        assert read(second.disks[0], 1) == b"\1" * PART


def test_the_images_of_a_guest_that_arrives_are_not_touched(libvirt):
    guest = libvirt.guest("arrives", vda="qcow2")
    first = back_up(guest)
    libvirt.virsh("snapshot-create-as", "arrives", "before")
    xml = libvirt.virsh("dumpxml", "arrives")
    # No lock protects the image, as on a share without locks; and libvirt's file is left from a crash.
    libvirt.virsh("destroy", "arrives")
    HOST.write("/var/lib/libvirt/qemu/snapshot/arrives/before.xml", "")
    for operation in ("migrate", "prepare"):
        assert libvirt_hook.run(["arrives", operation], xml, HOST) == 0
    assert bitmaps(libvirt, "arrives", "vda") == (f"{first.checkpoint}-vda",)
    assert libvirt_hook.run(["arrives", "prepare"], xml, HOST) == 0
    assert bitmaps(libvirt, "arrives", "vda") == ()
