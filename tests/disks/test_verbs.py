"""Each verb on a running and on a stopped guest, and what it refuses."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.policy.disks import pools
from tests.disks.keeper import MIB, RECORD, disk_xml
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import loop_device

pytestmark = pytest.mark.covers("kvmha/actions/command_frame/", "kvmha/actions/pools/", "kvmha/features/guests/")


def allocated(path):
    return os.stat(path).st_blocks * 512


def check_backup(vm7):
    vm7.kvmha("backup run vm7")
    vm7.sh("rm -rf restored")
    vm7.kvmha(f"backup restore vm7 --as {FOLDER}/restored")
    for target, disk in vm7.defined.items():
        vm7.sh(f"qemu-img compare -q -U -f {disk.image.image_format} -F raw {disk.path} restored/{target}.img")
    assert {path.stem: path.stat().st_size for path in vm7.node.folder.glob("restored/*.img")} == {
        row["target"]: row["size"] for row in vm7.listed() if row["target"]
    }


def test_a_running_guest_gets_grows_and_moves_a_disk_and_its_backups_are_right(vm7):
    pid = vm7.add().pid
    check_backup(vm7)
    for line in (
        "add vm7 16 MiB",
        "grow vm7 vdb +16M",
        "move vm7 vdb two",
        "grow vm7 vda 80M",
        "move vm7 vda one",
    ):
        vm7.write("vda")
        vm7.kvmha(f"disk {line}")
        vm7.write("vdb")
        vm7.check_failover()
        assert vm7.monitor() == ""
        check_backup(vm7)
    assert [(row["target"], row["size"], row["pool"], row["state"]) for row in vm7.listed()] == [
        ("vda", 80 * MIB, "one", "in use"), ("vdb", 32 * MIB, "two", "in use"), ("", 32 * MIB, "one", "unused"),
    ]  # fmt: skip
    assert {target: disk.path for target, disk in vm7.running.items()} == {
        target: disk.path for target, disk in vm7.defined.items()
    }
    assert (vm7.pid, vm7.is_paused, os.path.exists(f"{FOLDER}/own.qcow2")) == (pid, False, True)


@pytest.mark.slow
def test_a_stopped_guest_and_a_disk_that_comes_back(vm7):
    vm7.add().node.stop("vm7")
    vm7.kvmha("disk add vm7 1T pool=two")
    vm7.write("vda"), vm7.write("vdb")
    vm7.kvmha("disk grow vm7 vdb 2T"), vm7.kvmha("disk grow vm7 vda +1G")
    assert "own.qcow2 stays: kvmha has not made it" in vm7.kvmha("disk move vm7 vda one")
    vm7.kvmha("disk move vm7 vdb one")
    assert allocated(vm7.defined["vdb"].path) < MIB
    name = vm7.listed()[1]["name"]
    assert f"kvmha disk add vm7 {name} brings it back" in vm7.kvmha("disk remove vm7 vdb")
    assert vm7.made[name].unused_since
    assert f"(kvmha disk add vm7 {name})" in vm7.kvmha("disk list")
    vm7.kvmha("guest undo vm7")
    assert not vm7.made[name].unused_since
    vm7.kvmha("disk remove vm7 vdb")
    vm7.node.start("vm7")
    vm7.kvmha(f"disk add vm7 {name}")
    vm7.write("vdb")
    vm7.check_failover()
    assert not vm7.made[name].unused_since
    assert vm7.listed()[1]["size"] == 2 << 40


def test_a_dry_run_and_a_refusal_change_nothing(vm7, monkeypatch):
    vm7.sh("qemu-img create -q -f raw shared.img 8M; qemu-img create -q -f qcow2 theirs.qcow2 8M")
    drive = "<disk type='file' device='cdrom'><target dev='hda'/></disk>"
    vm7.add(disk_xml(), disk_xml("shared.img", "vdb", inner="<shareable/>"), drive)
    other = (vm7.node.folder / "vm7.xml").read_text().replace("vm7", "db1").replace("0001<", "0002<")
    (vm7.node.folder / "db1.xml").write_text(other.replace("own.qcow2", "theirs.qcow2"))
    vm7.kvmha(f"guest add {FOLDER}/db1.xml --stopped")
    theirs = json.loads(vm7.kvmha("disk add db1 8M --json"))["source"]
    before = vm7.state()
    for line in ("add vm7 1G", "grow vm7 vda 1G", "move vm7 vda one", "remove vm7 vdb"):
        assert "would be" in vm7.kvmha(f"disk {line} --dry-run")
    assert vm7.state() == before
    for line, message in {
        "add web9 1G": "no such guest", "add vm7 100": "expected a size", "add vm7 0G": "expected a size",
        "add vm7 1G pool=three": "no such pool", "add vm7 1G colour=red": "not valid: colour",
        "add vm7 db1-vdc": "is a disk of db1", f"grow vm7 {theirs} 1G": "is a disk of db1",
        "grow vm7 vda 63M": "cannot shrink", "grow vm7 vda 1GB": "a size", "grow vm7 vdz 1G": "no such disk",
        "grow vm7 vdb 1G": "is shareable", "move vm7 vdb one": "is shareable", "move vm7 hda one": "cdrom drive",
        "move vm7 vda": "no pool given", "move vm7 vda --cancel": "no unfinished move",
        "remove vm7 vda": "boots from", "remove vm7 hda": "cdrom drive", "remove vm7 vdz": "no such disk",
    }.items():  # fmt: skip
        assert message in vm7.refused(f"disk {line}"), line
    vm7.sh("virsh -q suspend vm7")
    assert "is paused" in vm7.refused("disk move vm7 vda one")
    vm7.sh("virsh -q resume vm7; virsh -q backup-begin vm7 /dev/stdin <<E\n<domainbackup mode='pull'><server "
            f"transport='unix' socket='{FOLDER}/s'/><disks><disk name='vda' type='file'>"
            f"<scratch file='{FOLDER}/scratch'/></disk></disks></domainbackup>\nE")  # fmt: skip
    for line in ("add vm7 1G", "grow vm7 vda 1G", "move vm7 vda one", "remove vm7 vdb"):
        assert "a backup is under way" in vm7.refused(f"disk {line}")
    vm7.sh("virsh -q domjobabort vm7")
    monkeypatch.setattr(pools, "FULL_PERCENT", 0.0)
    for line in ("add vm7 1G", "grow db1 vdc 1G", "move vm7 vda one"):
        assert "% full" in vm7.refused(f"disk {line}")


def test_a_folder_that_only_this_node_has_is_refused(vm7, monkeypatch):
    vm7.add().sh("rmdir two; touch two")
    assert "n1 has no folder" in vm7.refused("disk add vm7 1G pool=two")
    monkeypatch.setattr("kvmha.tools.linux.mountinfo.CLUSTERED", ())
    assert "on a file system that only n1 has" in vm7.refused("disk add vm7 1G")


def test_undo_and_edit_do_not_go_back_to_a_disk_that_was_moved_from(vm7):
    vm7.add().kvmha("guest set vm7 memory=32")
    (vm7.node.folder / "before.xml").write_text(vm7.definition)
    vm7.kvmha("disk move vm7 vda one")
    assert "32 MiB from its next start on" in vm7.kvmha("guest list")
    vm7.write()
    vm7.pacemaker.settle()
    assert "lacks what the guest has written" in vm7.refused(f"guest edit vm7 {FOLDER}/before.xml")
    vm7.kvmha("guest undo vm7")
    vm7.check_failover()
    waiting = vm7.kvmha("guest list").splitlines()[2:]
    assert waiting == ["vm7: disk vda: driver discard none -> unmap, from its next start on"]


@pytest.mark.slow
@pytest.mark.parametrize("is_running", [True, False])
def test_holes_stay_holes_and_a_chain_becomes_one_image(vm7, is_running):
    vm7.sh("truncate -s 1000001024 sparse.img; qemu-img create -q -f qcow2 -F qcow2 -b own.qcow2 top.qcow2\n"
            f"qemu-io -c 'write -q -P 1 {RECORD} {RECORD}' own.qcow2")  # fmt: skip
    vm7.records["vda"] = 1
    with loop_device(vm7.node.folder) as device:
        vm7.sh(f"truncate -s 256M lun.img; losetup --set-capacity {device}")
        vm7.add(disk_xml("top.qcow2"), disk_xml("sparse.img", "vdb", driver=""), disk_xml(device, "vdc"))
        assert "which kvmha has not made" in vm7.refused("disk grow vm7 vdc 1G")
        if not is_running:
            vm7.node.stop("vm7")
        for target in vm7.defined:
            vm7.write(target)
            said = vm7.kvmha(f"disk move vm7 {target} one")
            assert ("still uses the host's cache" in said) == (is_running and target == "vdb")
            # QEMU copies one buffer of 16 MiB before it can be told to look for zeros.
            assert allocated(vm7.defined[target].path) < (20 if target == "vdc" else 2) * MIB
    vm7.sh("rm own.qcow2 top.qcow2")
    vm7.check_failover()


@pytest.mark.slow
def test_a_device_that_was_grown_by_hand_grows_in_the_guest(vm7):
    with loop_device(vm7.node.folder) as device:
        vm7.add(disk_xml(device)).sh(f"truncate -s 16M lun.img; losetup --set-capacity {device}")
        assert "of 16M" in vm7.refused("disk grow vm7 vda 12M")
        vm7.kvmha("disk grow vm7 vda 16M")
        assert vm7.listed()[0]["size"] == 16 * MIB
        vm7.node.stop("vm7")


@pytest.mark.slow
def test_an_encrypted_disk_grows_and_snapshots_are_not_left_behind_unasked(vm7):
    secret = "6a1f5c1e-0000-4000-8000-00000000005e"
    vm7.sh(f"""echo "<secret private='yes'><uuid>{secret}</uuid></secret>" | virsh -q secret-define /dev/stdin
        printf example > key; virsh -q secret-set-value {secret} --file key --plain; qemu-img snapshot -c old own.qcow2
        qemu-img create -q --object secret,id=s,file=key -f qcow2 \
            -o encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=10 luks.qcow2 8M""")
    key = f"<encryption format='luks'><secret type='passphrase' uuid='{secret}'/></encryption>"
    vm7.add(disk_xml(), disk_xml("luks.qcow2", "vdb", inner=key))
    assert "is encrypted" in vm7.refused("disk move vm7 vdb one")
    assert "has snapshots" in vm7.refused("disk move vm7 vda one")
    vm7.kvmha("disk move vm7 vda one --override"), vm7.kvmha("disk grow vm7 vdb +8M")
    vm7.node.stop("vm7")
    vm7.kvmha("disk grow vm7 vdb +8M")
    vm7.node.start("vm7")
    assert vm7.listed()[1]["size"] == 24 * MIB


@pytest.mark.slow
@pytest.mark.parametrize(("machine", "target", "bus"), [("q35", "sda", "sata"), ("pc", "hda", "ide")])
def test_a_disk_that_cannot_be_plugged_waits_for_the_next_start(vm7, machine, target, bus):
    new = vm7.add(disk_xml(target=target, bus=bus), machine=machine).running and f"{target[:2]}b"
    assert f"{bus} disks cannot be plugged" in vm7.kvmha("disk add vm7 8M")
    vm7.kvmha(f"disk grow vm7 {new} 16M"), vm7.kvmha(f"disk move vm7 {new} two")
    assert (vm7.listed()[1]["state"], vm7.monitor()) == ("waiting", "")
    vm7.node.stop("vm7"), vm7.node.start("vm7")
    assert "cannot be unplugged" in vm7.kvmha(f"disk remove vm7 {new}")
    assert new in vm7.running
    assert not vm7.made[f"vm7-{new}-2"].unused_since
    vm7.node.stop("vm7"), vm7.node.start("vm7")
    vm7.kvmha(f"disk remove vm7 {new}")
    assert new not in vm7.running
    assert vm7.made[f"vm7-{new}-2"].unused_since


@pytest.mark.slow
def test_a_guest_without_a_free_slot_and_one_that_keeps_its_disk(vm7):
    vm7.add(machine="q35")
    results = [json.loads(vm7.kvmha("disk add vm7 8M --json"))["result"] for _ in range(2)]
    assert results == ["added", "waiting"]
    assert "has not released vdb within 1 s" in vm7.kvmha("disk remove vm7 vdb --timeout 1", code=1)
    assert "has not released vdb" in vm7.kvmha("disk remove vm7 vdb --timeout 0", code=1)
    assert not vm7.made["vm7-vdb"].unused_since
    assert "(kvmha disk remove vm7 vdb)" in vm7.kvmha("disk list")
    vm7.kvmha("disk add vm7 vm7-vdb")
    assert [row["state"] for row in vm7.listed()] == ["in use", "in use", "waiting"]


@pytest.mark.slow
def test_an_image_with_the_bitmap_of_a_backup_moves_to_a_raw_disk(vm7, monkeypatch):
    """The disks of DRBD and Ceph are raw."""
    monkeypatch.setattr("kvmha.actions.pools.folder_storage.FORMAT", "raw")
    check_backup(vm7.add())
    vm7.write()
    assert "may use space" not in vm7.kvmha("disk move vm7 vda one")
    assert allocated(vm7.running["vda"].path) < 20 * MIB
    vm7.write()
    vm7.check_failover()
    check_backup(vm7)
