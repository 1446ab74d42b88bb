"""The devices of a guest against a real libvirt: their addresses, and those that it gets of its host."""

from __future__ import annotations

import contextlib
from xml.etree import ElementTree

import pytest

from kvmha.admission import device_addresses, libvirt_access
from kvmha.tools.domain import addresses, stand_in
from kvmha.tools.linux import usb_devices
from tests.sim.tools import libvirt_xml
from tests.zoo.animals import FOLDER
from tests.zoo.keeper import read_addresses
from tests.zoo.test_mistakes import kvmha

GATEWAY = f"""\
<domain type='qemu'>
  <name>gate7</name><uuid>6a7e0000-0000-4000-8000-000000000007</uuid><memory unit='MiB'>32</memory>
  <os><type arch='x86_64' machine='{{machine}}'>hvm</type></os>
  <features><acpi/><tcg><tb-cache unit='MiB'>8</tb-cache></tcg></features>
  <devices>
    <disk type='file'><driver name='qemu' type='qcow2' cache='none'/><source file='{FOLDER}/gate7.qcow2'/>
      <target dev='vda' bus='virtio'/></disk>
    {{devices}}
  </devices>
</domain>
"""

CARD = """<interface type='bridge'><mac address='52:54:00:00:07:0{}'/><source bridge='br0'/><model type='virtio'/>
<rom enabled='no'/></interface>"""

STICK = "<hostdev mode='subsystem' type='usb'><source><vendor id='0x10c4'/><product id='0xea60'/></source></hostdev>"

MEDIATED = "c2177883-f1bb-47f0-914d-32a22e3a8804"

PLUG_STICK = """\
mkdir -p /sys/bus/usb/devices/1-{0}; cd /sys/bus/usb/devices/1-{0}
echo 10c4 > idVendor; echo ea60 > idProduct; echo 1 > busnum; echo {0} > devnum
"""


def write(node, devices, machine="q35"):
    (node.folder / "gate7.xml").write_text(GATEWAY.format(devices=devices, machine=machine))
    return f"{FOLDER}/gate7.xml"


@pytest.fixture
def gate(node):
    node.sh("qemu-img create -q -f qcow2 gate7.qcow2 8M")
    yield "gate7"
    node.kvmha(("guest", "remove", "gate7"))


@pytest.fixture
def own_devices(node):
    """The node has no devices but those that the test makes up: its mounts are its own."""
    node.sh("mount -t tmpfs none /sys/bus; mkdir -p /sys/bus/usb/devices")
    yield
    node.sh("umount /sys/bus")


def running(node):
    return read_addresses(ElementTree.fromstring(node.sh("virsh dumpxml gate7")))


@pytest.mark.parametrize("is_older", [False, True], ids=["new", "stored without addresses"])
@pytest.mark.parametrize("machine", ["q35", pytest.param("pc", marks=pytest.mark.slow(rare="the older chipset"))])
def test_no_change_of_a_device_moves_another(node, gate, machine, is_older, monkeypatch):
    with monkeypatch.context() as patch:
        if is_older:
            patch.setattr(device_addresses, "keep", lambda _host, xml, _known: xml)
        kvmha(node, "guest", "add", write(node, CARD.format(1) + CARD.format(2), machine), "options.force_stop=true")
        assert "next start" not in kvmha(node, "disk", "add", gate, "8M")
    before = running(node)
    assert ("<address" in kvmha(node, "guest", "show", gate, "--xml")) != is_older
    lines = kvmha(node, "guest", "show", gate, "--xml").replace(CARD.format(1).partition("\n")[0], "<gone>")
    (node.folder / "less.xml").write_text(lines[: lines.index("<gone>")] + lines.partition("</interface>")[2])
    kvmha(node, "guest", "edit", gate, f"{FOLDER}/less.xml")
    kvmha(node, "guest", "restart", gate)
    del before["interface 52:54:00:00:07:01"]
    assert before.items() <= running(node).items()
    assert "unchanged" in kvmha(node, "guest", "take", gate, "--dry-run")
    assert stand_in.NAME not in node.sh("virsh list --all --name")


@pytest.mark.slow(rare="a disk on a controller that the guest lacks")
def test_a_scsi_disk_is_plugged_in_with_its_controller_where_the_definition_has_them(node, gate):
    kvmha(node, "guest", "add", write(node, "", "pc"), "options.force_stop=true")
    # The card waits for the next start, and has the slot that libvirt would give to the controller.
    kvmha(node, "guest", "edit", gate, write(node, CARD.format(1), "pc"))
    assert "next start" not in kvmha(node, "disk", "add", gate, "8M", "bus=scsi")
    before = running(node)
    kvmha(node, "guest", "restart", gate)
    assert {"controller scsi 0", "disk sda"} <= before.keys()
    assert before.items() <= running(node).items()


@pytest.mark.parametrize(
    ("device", "lack", "plug"),
    [
        (STICK, "USB device 10c4:ea60", PLUG_STICK.format(2)),
        (
            "<hostdev mode='subsystem' type='usb'><source><address bus='1' device='2'/></source></hostdev>",
            "USB device at bus 1 device 2", PLUG_STICK.format(2),
        ),
        (
            "<hostdev mode='subsystem' type='pci' managed='yes'><source><address bus='0xfe' slot='1'/></source>"
            "</hostdev>",
            "file /sys/bus/pci/devices/0000:fe:01.0", "mkdir -p /sys/bus/pci/devices/0000:fe:01.0",
        ),
        (
            f"<hostdev mode='subsystem' type='mdev' model='vfio-pci'><source><address uuid='{MEDIATED}'/></source>"
            "</hostdev>",
            f"file /sys/bus/mdev/devices/{MEDIATED}", f"mkdir -p /sys/bus/mdev/devices/{MEDIATED}",
        ),
    ],
    ids=["vendor", "bus", "pci", "mediated"],
)  # fmt: skip
def test_a_device_of_the_host_is_missed_until_it_is_there(node, gate, own_devices, device, lack, plug):
    argv = ("guest", "add", write(node, device), "--dry-run")
    assert f"{gate}: n1 has no {lack}" in kvmha(node, *argv, code=2)
    node.sh(plug)
    kvmha(node, *argv)


def test_libvirt_finds_the_sticks_that_kvmha_finds_and_the_agent_names_what_it_lacks(node, gate, own_devices):
    kvmha(node, "guest", "add", write(node, STICK), "--stopped", "--override")
    node.pacemaker.running[gate] = node.pacemaker.configuration.resource(gate).params
    try:
        reason = node.pacemaker.call_agent(gate, "start", code=1)
        assert "gate7: n1 has no USB device 10c4:ea60; libvirt says" in reason
        node.sh(PLUG_STICK.format(2) + PLUG_STICK.format(3))
        reason = node.pacemaker.call_agent(gate, "start", code=1)
        assert "n1 has no single USB device 10c4:ea60 (it has 2" in reason
        assert "Multiple USB devices" in node.sh(f"virsh create {FOLDER}/gate7.xml 2>&1 || true")
        assert usb_devices.parse(node.run(*usb_devices.LIST_ARGV, timeout=30).out) == usb_devices.read(node)
    finally:
        node.pacemaker.running.pop(gate, None)


@pytest.mark.parametrize(
    "devices",
    [
        "",
        CARD.format(1) + "<graphics type='vnc'/><channel type='unix'><target type='virtio' name='a'/></channel>"
        "<disk device='cdrom'><target dev='sdb' bus='sata'/></disk><rng model='virtio'><backend model='random'/></rng>",
        "<controller type='pci' model='pcie-root'/>" + "<controller type='pci' model='pcie-root-port'/>" * 9,
        CARD.format(1) + CARD.format(2).replace("<rom", "<address type='pci' bus='0x01' slot='0x00'/><rom"),
    ],
    ids=["a disk", "as guest create", "free ports", "one address"],
)
def test_the_played_libvirt_gives_the_addresses_of_the_real_one(node, devices):
    xml, libvirt = (
        stand_in.make_stand_in(GATEWAY.format(devices=devices, machine="q35")),
        libvirt_access.domains_at(node),
    )
    with contextlib.ExitStack() as stack:
        libvirt.define(xml)
        stack.callback(libvirt.undefine, stand_in.NAME)
        real = libvirt.kept_domain(stand_in.NAME).xml
    assert addresses.is_complete(real)
    assert read_addresses(libvirt_xml.read_domain(xml, "")) == read_addresses(ElementTree.fromstring(real))
