"""What a backup reads: little where changes are known, all in doubt, and a part of the rest in any case."""

from __future__ import annotations

import json
from xml.etree import ElementTree

import pytest

from kvmha.features.backup import change_tracking
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.restic import Restic
from tests.backups.guest import DAY
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import loop_device

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)

# MiB of data in an image; a piece that was written, two that have their turn, and the files.
ALL = 48
LITTLE = 13


@pytest.mark.parametrize("name", ["a.qcow2", "a.raw"])
def test_only_what_was_written_is_read_also_after_a_backup_that_failed(guest, name, monkeypatch):
    guest.start(vda=guest.image(name))
    assert guest.check() >= ALL
    guest.io("vda", "write -P 2 5M 64k")
    with monkeypatch.context() as patch:
        patch.setattr(Restic, "add_note", _interrupt)
        guest.kvmha("run web1", code=130)
    assert len(guest.backups()) == 1
    assert guest.check() <= LITTLE
    assert guest.check("web1 --full") >= ALL
    nodes = json.loads(guest.sh("virsh qemu-monitor-command web1 query-named-block-nodes"))["return"]
    assert len([bitmap for node in nodes for bitmap in node.get("dirty-bitmaps", ())]) == 1
    guest.stop()
    guest.io("vda", "write -P 3 9M 64k")
    guest.start()
    assert (guest.check() >= ALL) == (name == "a.raw"), "only qcow2 keeps a bitmap"


def _interrupt(*_args, **_how):
    raise KeyboardInterrupt


def test_a_device_is_tracked_and_its_zeros_are_left_out(guest):
    with loop_device(guest.folder) as device:
        guest.start(vda=device)
        guest.io("vda", "write -P 2 5M 64k")
        guest.check()
        assert guest.backups()[-1]["data"] == {"vda": 4 << 20}
        guest.io("vda", "write -P 0 5M 64k", "write -P 3 0 64k")
        guest.check()
        guest.stop()
        guest.check()
        guest.io("vda", "write -P 4 0 64k")
        guest.check()
    assert guest.alerts == []


def test_a_stopped_guest_is_read_again_only_if_it_has_changed(guest):
    guest.image("base.raw")
    guest.sh("qemu-img create -q -f qcow2 -F raw -b base.raw a.qcow2")
    guest.define(vda="a.qcow2")
    assert guest.check() >= ALL
    assert guest.check() <= LITTLE
    guest.sh("qemu-io -f raw -c 'write -P 2 5M 64k' base.raw")
    assert guest.check() >= ALL
    guest.io("vda", "write -P 3 9M 64k")
    assert guest.check() >= ALL


EXTERNAL = f"virsh -q snapshot-create-as web1 --disk-only --no-metadata --diskspec vda,file={FOLDER}/top.qcow2 "
EXTERNAL += "--diskspec vdb,snapshot=no; virsh -q destroy web1; "

CHANGES = {
    "renumbered": ("", {"vda": "b.qcow2"}),
    "swapped": ("", {"vda": "b.qcow2", "vdb": "a.qcow2"}),
    "renamed": ("mv a.qcow2 c; mv b.qcow2 a.qcow2; mv c b.qcow2", {}),
    "overwritten": ("cp b.qcow2 a.qcow2", {}),
    "flattened": (EXTERNAL + "qemu-img convert --bitmaps -O qcow2 top.qcow2 c; mv c a.qcow2", {}),
    "base-moved": (
        EXTERNAL + "qemu-img convert -O qcow2 a.qcow2 c; qemu-img rebase -F qcow2 -b c top.qcow2", {"vda": "top.qcow2"},
    ),
}  # fmt: skip


@pytest.mark.slow(rare="images are swapped, overwritten or flattened by hand between two backups")
@pytest.mark.parametrize("change", CHANGES)
def test_changes_count_only_for_the_very_same_disk(guest, change):
    script, disks = CHANGES[change]
    guest.start(vda=guest.image("a.qcow2", 1, 24, 20), vdb=guest.image("b.qcow2", 2, 24, 20))
    guest.back_up()
    guest.io("vda", "write -P 3 17M 64k")
    if not script.startswith("virsh"):
        guest.stop()
    guest.sh(script)
    guest.start(**disks)
    guest.check()
    assert guest.alerts == [], "it was not left to the check"


@pytest.mark.slow(rare="an image is shrunk and grown again by hand")
def test_an_image_that_was_cut_and_grown_again_is_read(guest):
    guest.start(vda=guest.image("a.qcow2"))
    guest.back_up()
    guest.stop()
    guest.sh("qemu-img resize -q --shrink a.qcow2 42M; qemu-img resize -q a.qcow2 64M")
    guest.start()
    guest.check()


@pytest.mark.slow(rare="QEMU's bitmap misses a write")
@pytest.mark.parametrize(("name", "mib"), [("a.qcow2", 21), ("a.raw", 58)], ids=["in-data", "in-zeros"])
def test_a_write_that_the_tracking_misses_is_found_within_a_month(guest, monkeypatch, name, mib):
    guest.image(name)
    guest.sh(f"qemu-io -f {name[2:]} -c 'write -q -P 0 48M 16M' {name}")
    guest.start(vda=name)
    guest.back_up()
    monkeypatch.setattr(change_tracking.ChangeTracker, "read_changes", lambda *_args: ())
    guest.io("vda", f"write -P 2 {mib}M 64k")
    for _ in range(6):
        guest.ahead_s += 5 * DAY
        read = guest.back_up("--due")
        if guest.alerts:
            break
        assert read < ALL / 2
    assert [(alert.kind, "vda had changed unnoticed" in alert.sentence) for alert in guest.alerts] == [
        ("backup-unusual", True)
    ]
    assert guest.restored() == guest.digests()
    assert "vda had changed unnoticed" in guest.kvmha("status")


@pytest.mark.slow(guards=("backup-job-lasted",))
@pytest.mark.parametrize("libvirt", ["knows", "lags"])
def test_a_backup_whose_job_has_ended_does_not_count(guest, monkeypatch, libvirt):
    guest.start(vda=guest.image("a.qcow2"))
    back_up = Restic.back_up

    def end_job_afterwards(*words, **how):
        result = back_up(*words, **how)
        if libvirt == "lags":
            # On a busy host libvirt names the job for a while after QEMU has ended it.
            socket = ElementTree.fromstring(guest.sh("virsh backup-dumpxml web1")).find("server").get("socket")
            monkeypatch.setattr(GuestBackup, "backup_socket", lambda *_: socket)
        guest.sh("virsh -q domjobabort web1")
        return result

    monkeypatch.setattr(Restic, "back_up", end_job_afterwards)
    assert "interrupted" in guest.kvmha("run web1", code=1)
    assert "no backup in" in guest.kvmha("list web1", code=1)
