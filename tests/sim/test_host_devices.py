"""Devices of the host are needs like files: accepted where they are, and missed where they are not."""

from __future__ import annotations

import pytest

from tests.sim import clusters, invariants

USB = "<hostdev mode='subsystem' type='usb'><source{}><vendor id='0x10c4'/><product id='0xea60'/></source></hostdev>"

MEDIATED = "c2177883-f1bb-47f0-914d-32a22e3a8804"

STICK = {
    f"/sys/bus/usb/devices/1-1/{name}": f"{value}\n"
    for name, value in {"idVendor": "10c4", "idProduct": "ea60", "busnum": 1, "devnum": 2}.items()
}

DEVICES = {
    "USB device 10c4:ea60": (USB.format(""), STICK),
    "USB device at bus 1 device 2": (
        "<hostdev mode='subsystem' type='usb'><source><address bus='1' device='2'/></source></hostdev>", STICK,
    ),
    "/sys/bus/pci/devices/0000:fe:01.0": (
        "<hostdev mode='subsystem' type='pci'><source><address bus='0xfe' slot='1'/></source></hostdev>",
        {"/sys/bus/pci/devices/0000:fe:01.0/vendor": "0x8086\n"},
    ),
    f"/sys/bus/mdev/devices/{MEDIATED}": (
        f"<hostdev mode='subsystem' type='mdev' model='vfio-pci'><source><address uuid='{MEDIATED.upper()}'/></source>"
        "</hostdev>",
        {f"/sys/bus/mdev/devices/{MEDIATED}/remove": ""},
    ),
}  # fmt: skip


def with_definition(device):
    world = clusters.empty_nodes(2)
    xml = clusters.DOMAIN.format(name="home", uuid="686f6d65-0000-4000-8000-000000000001", disks=device)
    world.nodes["n1"].files.put("/root/home.xml", xml)
    return world


def plug(node, files):
    for path, text in files.items():
        node.files.put(path, text)


@pytest.mark.parametrize("name", DEVICES)
def test_a_guest_is_refused_for_the_nodes_that_lack_its_device(name):
    device, files = DEVICES[name]
    world = with_definition(device)
    for lacking in (["n1", "n2"], ["n2"], []):
        done = world.kvmha("n1", "guest add /root/home.xml --dry-run", rc=2 if lacking else 0)
        lines = [line for line in done.err.splitlines() if " has no " in line and name in line]
        assert [node for node in world.nodes if any(f"home: {node} has no" in line for line in lines)] == lacking
        plug(world.nodes[(*lacking, "n1")[0]], files)


def test_status_and_placement_follow_a_stick_that_is_pulled_and_plugged_in():
    world = with_definition(USB.format(""))
    for node in world.nodes.values():
        plug(node, STICK)
    world.kvmha("n1", "guest add /root/home.xml prefers=n1", rc=0)
    world.settle()
    for is_there in (False, True):
        world.nodes["n2"].files.remove("/sys/bus/usb/devices/1-1")
        plug(world.nodes["n2"], STICK if is_there else {})
        world.kvmha("n2", "cluster watch", rc=0)
        world.settle()
        for line in ("status", "whatif kill n1"):
            assert ("USB device 10c4:ea60" in world.kvmha("n1", line).out) != is_there


def test_an_optional_device_is_no_need():
    world = with_definition(USB.format(" startupPolicy='optional'"))
    world.kvmha("n1", "guest add /root/home.xml", rc=0)
    world.settle()
    assert "home" in invariants.find_places(world)
    assert "USB device 10c4" not in world.kvmha("n1", "status --verbose").out
