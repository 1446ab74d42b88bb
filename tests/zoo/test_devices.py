"""The devices of a guest against a real libvirt: their addresses, and those that it gets of its host."""

from __future__ import annotations

import contextlib
import json
import re
from xml.etree import ElementTree

import pytest

from kvmha.actions.admission import device_addresses, libvirt_access
from kvmha.firmware.paths import TPM_FOLDER
from kvmha.tools.domain import addresses, drives, stand_in
from kvmha.tools.linux import usb_devices
from tests import boot_disks
from tests.sim.tools import libvirt_xml
from tests.zoo.animals import FOLDER
from tests.zoo.keeper import read_addresses
from tests.zoo.test_mistakes import kvmha

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_config/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/guests/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/firmware/",
    "kvmha/resources/virtual_domain/",
    "kvmha/tools/",
    "kvmha/tools/network/",
)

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
    node.kvmha(("guest", "remove", "gate7", "--confirm", "gate7"))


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
    lines = (
        kvmha(node, "guest", "show", gate, "--xml")
        .replace('"', "'")
        .replace(CARD.format(1).partition("\n")[0], "<gone>")
    )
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
    xml = stand_in.make_stand_in(GATEWAY.format(devices=devices, machine="q35"))
    libvirt = libvirt_access.domains_at(node)
    with contextlib.ExitStack() as stack:
        libvirt.define(xml)
        stack.callback(libvirt.undefine, stand_in.NAME)
        real = libvirt.kept_domain(stand_in.NAME).xml
    assert addresses.is_complete(real)
    assert read_addresses(libvirt_xml.read_domain(xml, "")) == read_addresses(ElementTree.fromstring(real))


SERIAL = f"<serial type='file'><source path='{FOLDER}/gate7.log' append='on'/></serial>"

DRIVE = "<disk type='file' device='cdrom'><target dev='{}' bus='{}'/></disk>"

RESET_DRIVE = ("b 0x3f6 4", "b 0x3f6 0")

LOCK_TRAY = (
    *RESET_DRIVE,
    "b 0x1f6 0xa0",
    "b 0x1f1 0",
    "b 0x1f7 0xa0",
    "h 0x1f0 0x1e",
    "h 0x1f0 0",
    "h 0x1f0 1",
    *["h 0x1f0 0"] * 3,
)
"""A reset, and ATAPI's PREVENT MEDIUM REMOVAL to the first drive of IDE, as writes to its ports."""


def write_ports(node, writes):
    """Pause the guest, and write to its ports as its driver would."""
    words = (f"qemu-monitor-command --hmp gate7 'o/{write}'" for write in writes)
    node.sh(f'virsh -q "suspend gate7; {"; ".join(words)}"')


def read_media(node):
    return [drive.source for drive in drives.list_drives(node.sh("virsh dumpxml gate7"))]


def wait_for_boots(node, count):
    for _ in node.poll(180, 0.2):
        if len(names := re.findall(rb"BOOT (\w+)\r\n", (node.folder / "gate7.log").read_bytes())) >= count:
            return [name.decode() for name in names]
    raise AssertionError("it does not boot")


@pytest.mark.parametrize("firmware", ["bios", pytest.param("uefi", marks=pytest.mark.slow(rare="it boots slowly"))])
def test_a_guest_boots_from_its_drive_once(node, gate, firmware):
    node.sh("rm -rf cd gate7.log; mkdir cd")
    xml = GATEWAY.format(devices=SERIAL + DRIVE.format("sda", "sata"), machine="q35")
    if firmware == "bios":
        boot_disks.bios_disk(node.folder / "disk.raw", "disk")
        (node.folder / "cd/boot").write_bytes(boot_disks.bios_code("cd").ljust(2048, b"\0"))
    else:
        boot_disks.uefi_disk(node.folder / "disk.raw", "disk")
        (node.folder / "cd/boot").write_bytes(
            boot_disks.uefi_disk(node.folder / "cd.raw", "cd").read_bytes()[1 << 20 : 3 << 20]
        )
        loader = "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader></os>"
        xml = xml.replace("</os>", loader).replace(">32<", ">128<")
    node.sh(f"xorriso -as mkisofs -quiet -{'b' if firmware == 'bios' else 'e'} boot -no-emul-boot -o rescue.iso cd")
    node.sh("qemu-img convert -O qcow2 disk.raw gate7.qcow2")
    (node.folder / "gate7.xml").write_text(xml)
    kvmha(node, "guest", "add", f"{FOLDER}/gate7.xml", "options.force_stop=true", "--stopped")
    kvmha(node, "guest", "cdrom", gate, f"{FOLDER}/rescue.iso", "--boot-once")
    # The agent's own change of the definition goes nowhere here: tests/sim has that.
    node.write("/usr/sbin/crm_diff", "#!/bin/sh\necho a patch; exit 1\n", 0o755)
    try:
        kvmha(node, "guest", "start", gate)
    finally:
        node.remove("/usr/sbin/crm_diff")
    assert wait_for_boots(node, 1) == ["cd"]
    node.sh("virsh reset gate7")
    assert wait_for_boots(node, 2) == ["cd", "disk"]


def test_a_locked_tray_opens_by_force_and_a_drive_of_scsi_is_plugged_in(node, gate):
    iso = f"{FOLDER}/locked.iso"
    node.sh(f"truncate -s 1M {iso}")
    kvmha(node, "guest", "add", write(node, DRIVE.format("hda", "ide"), "pc"), "options.force_stop=true", "--stopped")
    kvmha(node, "guest", "cdrom", gate, iso)
    kvmha(node, "guest", "start", gate)
    write_ports(node, LOCK_TRAY)
    assert "has locked the tray of hda" in kvmha(node, "guest", "cdrom", gate, "--eject", code=1)
    assert read_media(node) == [iso]
    kvmha(node, "guest", "cdrom", gate, "--eject", "--force")
    assert read_media(node) == [""]
    kvmha(node, "guest", "edit", gate, write(node, "<controller type='scsi' model='virtio-scsi'/>", "pc"))
    kvmha(node, "guest", "restart", gate)
    assert "next start" not in kvmha(node, "guest", "cdrom", gate, iso)
    assert read_media(node) == [iso]


def test_a_medium_is_changed_after_a_reset_of_the_drive_has_closed_its_tray(node, gate):
    def open_and_write(writes):
        node.sh("""virsh qemu-monitor-command gate7 blockdev-open-tray '{"id": "ide0-0-0"}'""")
        write_ports(node, writes)
        assert "tray closed" in node.sh("virsh qemu-monitor-command --hmp gate7 info block")
        assert "tray='open'" in node.sh("virsh dumpxml gate7")

    iso = f"{FOLDER}/reset.iso"
    node.sh(f"truncate -s 1M {iso}")
    kvmha(node, "guest", "add", write(node, DRIVE.format("hda", "ide"), "pc"), "options.force_stop=true", "--stopped")
    kvmha(node, "guest", "start", gate)
    node.sh("virsh suspend gate7")
    open_and_write(RESET_DRIVE)
    kvmha(node, "guest", "cdrom", gate, iso)
    assert iso in node.sh("virsh qemu-monitor-command --hmp gate7 info block")
    open_and_write(LOCK_TRAY)
    assert "has locked the tray of hda" in kvmha(node, "guest", "cdrom", gate, "--eject", code=1)
    assert read_media(node) == [iso]
    kvmha(node, "guest", "cdrom", gate, "--eject", "--force")
    assert read_media(node) == [""]


FILLED_IN = """\
<graphics type='vnc' port='-1' autoport='yes'><listen type='address'/></graphics><video><model type='virtio'/></video>
<serial type='pty'/><console type='pty'/><input type='tablet' bus='usb'/><watchdog model='i6300esb' action='reset'/>
<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel><sound model='ich9'/>
<interface type='bridge'><source bridge='br0'/></interface><interface type='direct'><source dev='br0'/></interface>
<controller type='scsi' model='virtio-scsi'/><rng model='virtio'><backend model='random'/></rng>
<disk type='file' device='cdrom'><driver name='qemu' type='raw'/><target dev='sda' bus='sata'/></disk>
<tpm model='tpm-crb'><backend type='emulator'/></tpm>"""


@pytest.mark.slow(rare="the zoo's guest with UEFI goes the same way, and its variables are compared")
def test_a_snapshot_brings_back_the_tpm_on_request(node, gate):
    """Each new TPM has seeds of its own, from which its keys follow; they stand in its state as they are."""

    def read_state():
        return node.read_bytes(path)

    def start_with(line):
        kvmha(node, *line.split())
        if gate not in node.sh("virsh list --name"):
            node.start(gate)
        return read_state()

    tpm = "<tpm model='tpm-crb'><backend type='emulator' version='2.0' persistent_state='yes'/></tpm>"
    path = f"{TPM_FOLDER}/6a7e0000-0000-4000-8000-000000000007/tpm2/tpm2-00.permall"
    kvmha(node, "guest", "add", write(node, tpm), "options.force_stop=true")
    node.sh("virsh suspend gate7")
    first = read_state()
    kvmha(node, "snapshot", "create", gate, "--name", "before")
    node.sh(f"mkdir other; swtpm_setup --tpm2 --tpmstate {FOLDER}/other; cat other/tpm2-00.permall > {path}")
    other = read_state()
    # What two TPMs do not have in common.
    own = [part for at in range(len(first) - 32) if (part := first[at : at + 32]) not in other]
    kept = start_with(f"snapshot restore {gate} before --confirm {gate}")
    restored = start_with(f"snapshot restore {gate} before --with-definition --confirm {gate}")
    assert sum(part in kept for part in own) < len(own) / 2 < sum(part in restored for part in own)


def test_what_libvirt_fills_in_does_not_wait_for_the_next_start(node, gate):
    def list_waiting():
        return json.loads(kvmha(node, "guest", "show", gate, "--json"))["waiting"]

    xml = GATEWAY.format(devices=FILLED_IN, machine="q35").replace(
        "<os>", "<genid/><cpu mode='host-model'/><os firmware='efi'>"
    )
    (node.folder / "gate7.xml").write_text(xml)
    kvmha(node, "guest", "add", f"{FOLDER}/gate7.xml", "options.force_stop=true", "--override")
    (node.folder / "gate7.xml").write_text(xml.replace("<os ", "<clock offset='localtime'/><os "))
    kvmha(node, "guest", "edit", gate, f"{FOLDER}/gate7.xml")
    assert list_waiting() == ["clock: offset utc -> localtime, from its next start on"]
