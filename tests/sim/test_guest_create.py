"""kvmha guest create on a file: from an image, with a seed, from an installer, and a first boot that fails."""

from __future__ import annotations

import re

import pytest

from kvmha.tools.pacemaker import cib
from tests.sim import clusters, faults, invariants
from tests.sim.files import Folder
from tests.sim.guest_stories import (
    read_cib,
    read_stored,
)
from tests.sim.guests import END
from tests.sim.tools import images, libvirt_xml
from tests.sim.verbs.guests import (
    IMAGE,
    MIB,
    NEW,
    find_defined,
    find_qemu,
    find_root,
    has_system,
    with_files,
)

DISK = f"{clusters.SHARED}/own.qcow2"
ISO = "/var/lib/libvirt/images/installer.iso"
SEEDS = "/run/kvmha/first-boot"

CREATE = f"guest create new1 {NEW} disk={DISK}"

WITH_SEED = f"{CREATE} image={IMAGE} user-data=/root/user-data"


def start_first_boot(world, line):
    """Return a command, and the definition of the first boot, once that has begun."""
    world.guests.allow("new1", END)
    command = world.start("n1", "kvmha", *line.split())
    world.wait_until(lambda: find_qemu(world, "new1") or not command.is_alive)
    assert command.is_alive, command.err.text()
    assert not find_defined(world, "new1")
    return command, find_qemu(world, "new1").definition


def list_disks(definition):
    return [libvirt_xml.find_path(disk) for disk in definition.findall("devices/disk")]


def test_an_image_that_needs_no_seed_replaces_an_old_disk_and_is_started_by_the_cluster():
    world = with_files()
    earlier = "/var/lib/kvmha/guests/new1.xml"
    node = world.nodes["n1"]
    node.files.put(earlier, "of a removed guest")
    images.create(node, DISK, "qcow2", 8 * MIB).write(MIB, b"old")
    out = world.kvmha("n1", f"{CREATE} image={IMAGE} size=32M priority=20 prefers=n3 --overwrite", rc=0).out
    assert out.endswith("new1: running on n3\n")
    assert re.findall("new1: boots on (..)", world.story()) == ["n3"]
    assert has_system("new1")(world)
    assert (images.read_size(node, DISK, "qcow2"), MIB in images.read_records(node, DISK, "qcow2")) == (32 * MIB, False)
    resource = read_cib(world).resource("new1")
    assert (resource.params["definition"], resource.meta["priority"]) == ("cluster", "20")
    assert list_disks(libvirt_xml.parse(read_stored(world)["new1"].xml)) == [DISK, ""]
    assert node.files.read(earlier) == b"of a removed guest"


def test_the_seed_is_there_for_the_first_boot_only():
    world = with_files()
    node = world.nodes["n1"]
    node.files.put("/root/user-data", "#cloud-config\npassword: secret7\n")
    command, machine = start_first_boot(world, WITH_SEED)
    assert list_disks(machine) == [DISK, f"{SEEDS}/new1.iso"]
    # Debian's genericcloud images do not see a SATA CD drive.
    assert [target.get("bus") for target in machine.findall("devices/disk/target")] == ["virtio", "virtio"]
    assert node.files.get(f"{SEEDS}/new1.iso").mode == 0o600
    assert world.finish(command).rc == 0
    assert list_disks(libvirt_xml.parse(read_stored(world)["new1"].xml)) == [DISK, ""]
    assert "secret7" not in cib.format_tree(find_root(world))
    assert node.files.names(SEEDS) == []
    assert "never finished" not in world.kvmha("n1", "guest list", rc=0).err


def test_an_installer_that_cannot_be_copied_boots_here_once_and_is_not_lost_with_the_quorum():
    world = clusters.empty_nodes()
    path = "/var/lib/kvmha/guests/new1.new.xml"
    node = world.nodes["n1"]
    node.files.put(ISO, bytes(32769) + b"CD001")
    world.nodes["n3"].files.get("/var/lib").volume.free = 1 << 30
    assert (
        "cannot be copied to all nodes, as --no-wait needs: n3: "
        in world.kvmha("n1", f"{CREATE} iso={ISO} size=32M --no-wait", rc=2).err
    )
    command, machine = start_first_boot(world, f"{CREATE} iso={ISO} size=32M")
    assert list_disks(machine) == [DISK, ISO]
    assert (machine.find("os/boot").get("dev"), machine.findtext("on_reboot")) == ("cdrom", "destroy")
    faults.inject(world, faults.QUORUM, node, command)
    done = world.finish(command)
    assert (done.rc, "no quorum" in done.err) == (1, True)
    assert f"new1: guest create is unfinished (it is made, and kvmha guest add {path} adds it)" in done.err
    faults.end_all(world)
    world.kvmha("n1", f"guest add {path}", rc=0)
    kept = libvirt_xml.parse(read_stored(world)["new1"].xml)
    assert (list_disks(kept), kept.find("os/boot").get("dev"), kept.find("on_reboot")) == ([DISK, ""], "hd", None)
    assert node.files.find(ISO)


@pytest.mark.parametrize("reason", ["destroyed", "crashed", ""])
def test_a_first_boot_that_does_not_end_by_itself_makes_no_guest(reason):
    """Addresses alone need a first boot too."""
    world = with_files()
    files = world.nodes["n1"].files
    files.put("/root/net.yaml", "version: 2\nethernets: {eth0: {addresses: [192.0.2.4/24]}}\n")
    command, _machine = start_first_boot(world, f"{CREATE} image={IMAGE} network-config=/root/net.yaml --timeout 1")
    assert all(part in files.read(f"{SEEDS}/new1.iso") for part in (b"MIME-Version", b"192.0.2.4/24", b"instance-id"))
    qemu = find_qemu(world, "new1")
    qemu.quit(reason) if reason else qemu.pause()
    done = world.finish(command)
    assert (done.rc, qemu.process.is_alive) == (1, False)
    assert "did not power itself off" + (f": {reason}" if reason else " within 1 minutes") in done.err
    assert "(kvmha guest create new1 --overwrite memory=1G " in done.err
    assert (read_cib(world).resource("new1"), "new1" in read_stored(world)) == (None, False)


def test_a_new_file_that_other_nodes_do_not_see_is_removed_again():
    world = with_files()
    for node in world.nodes.values():
        node.mount("/srv/late", Folder(world.new_volume()), "nfs4", "nfs:/late")
    before = invariants.describe_state(world)
    error = world.kvmha("n1", f"guest create new1 {NEW} disk=/srv/late/own.qcow2 image={IMAGE}", rc=2).err
    assert "new1: n2 has no file /srv/late/own.qcow2" in error
    assert invariants.describe_state(world) == before
