"""An import answers for what its guest boots from, before it copies anything."""

from __future__ import annotations

import json

from kvmha.features.imports import node_fit, sources
from tests.boot_disks import FREEBSD_BOOT, MIB, bios_code, gpt, mbr
from tests.sim import clusters
from tests.sim.moments import held
from tests.sim.refusals import assert_refused
from tests.sim.tools import images, qemu
from tests.sim.verbs.guests import IMPORT, SOURCE, find_defined, to_import

FROM_VMWARE = "guest import /root/old1 pool=one"


def test_a_guest_that_cannot_boot_is_refused_before_the_copy():
    world = to_import()
    steps = []
    images.create(world.nodes["n1"], SOURCE, "raw", 8 * MIB).write(0, mbr(b"", (0, 0x83)))
    world.on_step = lambda _process, name: steps.append(name)
    assert "virtio0 has no boot code in its first sector" in world.kvmha("n1", IMPORT, rc=2).err
    assert not any("convert" in step for step in steps)
    told = json.loads(world.kvmha("n1", f"{IMPORT} boot=none --json", rc=0).out)
    assert told["boot"] == {"value": "none", "reason": "as boot= says", "is_guess": False, "target": ""}


def from_vmware(**heads):
    world = clusters.three_nodes()
    text = 'virtualHW.version = "19"\nmemSize = "512"\nguestOS = "other-64"\n'
    node = world.nodes["n1"]
    for bus, head in heads.items():
        text += f'{bus}0:0.present = "TRUE"\n{bus}0:0.fileName = "{bus}.vmdk"\n'
        node.files.put(f"/root/old1/{bus}.vmdk", f'RW 16384 VMFS "{bus}-flat.vmdk"\n')
        images.create(node, f"/root/old1/{bus}-flat.vmdk", "raw", 8 * MIB).write(0, head)
    node.files.put("/root/old1/old1.vmx", text)
    return world


def test_the_first_lines_name_firmware_boot_disk_and_cards():
    world = from_vmware(scsi=mbr(b"", (0, 0x83)), ide=gpt(bios_code("ide"), FREEBSD_BOOT))
    lines = world.kvmha("n1", f"{FROM_VMWARE} --dry-run", rc=0).out.splitlines()
    assert lines[:4] == [
        "old1: from VMware: 512 MiB, 1 vcpu, BIOS; ide0:0 becomes sda; scsi0:0 becomes sdb",
        "old1: firmware: BIOS (VMware's default)",
        "old1: boots from: ide0:0, now sda (a guess: the source names none; ide0:0 has a boot loader, and no other "
        "disk can boot; boot= names another)",
        "old1: network interfaces, in the guest's order: none",
    ]
    assert "old1: changed: its system: not converted, as virt-v2v does not know FreeBSD" in lines


def test_a_firewall_is_told_the_order_of_its_networks():
    world = from_vmware()
    files = world.nodes["n1"].files
    text = files.read("/root/old1/old1.vmx").decode()
    for number, slot in enumerate((192, 1184)):
        text += f'ethernet{number}.present = "TRUE"\nethernet{number}.networkName = "br{number}"\n'
        text += f'ethernet{number}.pciSlotNumber = "{slot}"\n'
        for node in world.nodes.values():
            node.files.make_folders(f"/sys/class/net/br{number}/bridge")
    files.put("/root/old1/old1.vmx", text)
    done = world.kvmha("n1", f"{FROM_VMWARE} --dry-run --json", rc=0)
    assert "in the guest's order: ethernet1 on br1, ethernet0 on br0 (by their PCI slots)" in done.err
    told = json.loads(done.out)
    assert [card["bridge"] for card in told["interfaces"]["order"]] == ["br1", "br0"]
    assert (told["interfaces"]["is_guess"], told["boot"]["value"], told["boot"]["is_guess"]) == (False, "network", True)


def test_a_copy_is_not_continued_as_that_of_another_disk():
    heads = {bus: mbr(bios_code(bus)) for bus in ("scsi", "ide")}
    world = from_vmware(**heads)
    with held(world, f"{FROM_VMWARE} --as-is", "qemu-img convert", "qemu-img convert") as first:
        first.command.end()
    world.kvmha("n1", f"{FROM_VMWARE} --as-is boot=ide0:0", rc=0)
    disks = qemu.read_disks(world.nodes["n1"], find_defined(world, "old1").xml)
    assert disks == {"sda": {0: heads["ide"]}, "sdb": {0: heads["scsi"]}}


def test_what_speaks_against_the_source_needs_override(monkeypatch):
    world = to_import()
    monkeypatch.setattr(sources.Source, "objections", ("guest 101: starts at the next boot",))
    assert_refused(world, IMPORT, "guest 101: starts at the next boot")
    world.kvmha("n1", f"{IMPORT} --override", rc=0)


def test_so_does_an_import_without_kvm(monkeypatch):
    world = to_import()
    monkeypatch.setattr(node_fit, "with_machine_type", lambda _host, machine: (machine, "qemu"))
    assert_refused(world, IMPORT, "would be emulated")
    world.kvmha("n1", f"{IMPORT} --override", rc=0)
