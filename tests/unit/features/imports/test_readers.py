"""Proxmox's .conf, VMX and OVF become a machine, and that a definition; nothing is dropped in silence."""

from __future__ import annotations

import base64
import random
import re
from xml.etree import ElementTree

import pytest

from kvmha.features.imports.node_fit import with_identity
from kvmha.policy.imports.foreign_machine import SourceError, connect_cards
from kvmha.policy.imports.vmware_devices import AS_IS, EMULATED, VIRTIO, choose_devices
from kvmha.tools.domain import foreign_definition, imported_definition, proof_definition, slot_numbers
from kvmha.tools.proxmox import firmware_volumes, guest_conf
from kvmha.tools.vmware import ovf, vmdk, vmx
from tests.foreign_guests import CONF, FIRMWARE, MAC, OVF, UUID, VIRTUALBOX, VMX

READERS = {
    "conf": (lambda content: guest_conf.parse(content, "vm"), CONF + FIRMWARE),
    "vmx": (lambda content: vmx.parse(content, "vm"), VMX),
    "ovf": (lambda content: ovf.parse(content, "vm").machine, OVF),
    "virtualbox": (lambda content: ovf.parse(content, "vm").machine, VIRTUALBOX),
}


def read(kind, text):
    return READERS[kind][0](text.encode())


def render(machine, networks=None):
    machine = connect_cards(with_identity(machine, "", "digest"), networks or {"*": "br0"})
    return imported_definition.render(machine, "kvm")


def define(machine, networks=None):
    return ElementTree.fromstring(render(machine, networks))


def pci_path(domain, device):
    """Return the slots from the root to a device."""
    address = device.find("address")
    bus = domain.find(f"devices/controller[@type='pci'][@index='{int(address.get('bus'), 16)}']")
    return (*(pci_path(domain, bus) if len(bus) else ()), int(address.get("slot"), 16))


@pytest.mark.parametrize(("more", "above"), [("", ()), ("machine: q35\n", (0x1E, 1))])
def test_cards_and_disks_of_proxmox_stay_where_they_were(more, above):
    more += "net6: e1000=02:00:00:00:00:06,bridge=vmbr0\nvirtio1: fast:vm-101-disk-1,size=1T\n"
    domain = define(read("conf", CONF + more))
    first, seventh = domain.findall("devices/interface")
    assert (pci_path(domain, first), first.find("mac").get("address")) == ((*above, 18), MAC)
    assert pci_path(domain, seventh) == ((0x1E, 2, 1) if above else (0x1E, 1))
    assert pci_path(domain, domain.find("devices/disk/target[@dev='vda']/..")) == (*above, 11)
    assert pci_path(domain, domain.find("devices/controller[@type='scsi']")) == ((0x1E, 4, 1) if above else (5, 1))
    assert (domain.findtext("uuid"), domain.findtext("devices/disk/serial")) == (UUID, "drive-scsi0")
    order = {device.find("boot").get("order"): device.get("device") for device in domain.findall("devices/*[boot]")}
    assert order == {"1": "disk", "2": "cdrom", "3": None}


@pytest.mark.parametrize(("more", "ports"), [("", 4), ("hostpci4: 01:00,pcie=1\n", 5), ("hostpci4: 01:00\n", 4)])
def test_the_buses_before_the_cards_are_as_many_as_on_proxmox(more, ports):
    assert [bus.model for bus in read("conf", f"{CONF}machine: q35\n{more}").buses].count("pcie-root-port") == ports


@pytest.mark.parametrize(
    ("hardware", "place"),
    [("lsi", (1, 0, 0, 2)), ("pvscsi", (0, 0, 9, 0)), ("virtio-scsi-pci", (0, 0, 0, 9)),
     ("virtio-scsi-single", (1, 0, 0, 9))],
)  # fmt: skip
def test_a_disk_keeps_its_place_on_each_controller(hardware, place):
    assert read("conf", f"{CONF}scsihw: {hardware}\nscsi9: a:vm-1-disk-9\n").disks[1].place == place


def test_smbios_firmware_and_windows_of_proxmox():
    serial = base64.b64encode(b"SN 1,<2>").decode()
    machine = read("conf", f"{CONF}{FIRMWARE}ostype: win11\nsmbios1: base64=1,serial={serial},uuid={UUID}\n")
    domain = define(machine)
    assert domain.findtext("sysinfo/system/entry[@name='serial']") == "SN 1,<2>"
    assert [feature.get("enabled") for feature in domain.findall("os/firmware/feature")] == ["yes", "yes"]
    assert (domain.find("os/type").get("machine"), domain.find("clock").get("offset")) == ("pc-q35-5.1", "localtime")
    assert (machine.variables.key, domain.find("devices/tpm/backend").get("version")) == ("efidisk0", "2.0")


def test_snapshots_and_waiting_changes_are_not_the_current_state_and_no_password_is_shown():
    machine = read("conf", f"{CONF}cipassword: secret\nparent: a\n[PENDING]\nmemory: 64\n[a]\nmemory: 32\n")
    assert (machine.memory_mib, machine.snapshots) == (256, ("a",))
    notes = "\n".join(machine.left_out)
    assert ("[PENDING]" in notes, "cipassword" in notes, "secret" in notes) == (True, True, False)


@pytest.mark.parametrize(
    ("networks", "bridge", "tags"),
    [({"*": "br0"}, "br0", ["20"]), ({"vmbr0": "br1"}, "br1", ["20"]), ({"vmbr0.20": "br20", "*": "br0"}, "br20", [])],
)
def test_a_tag_stays_unless_the_bridge_is_that_vlan(networks, bridge, tags):
    card = define(read("conf", CONF.replace("firewall=1", "tag=20")), networks).find("devices/interface")
    assert (card.find("source").get("bridge"), [tag.get("id") for tag in card.findall("vlan/tag")]) == (bridge, tags)


def test_trunks_keep_their_native_vlan():
    vlan = define(read("conf", CONF.replace("firewall=1", "tag=5,trunks=4-6;9"))).find("devices/interface/vlan")
    assert [(tag.get("id"), tag.get("nativeMode")) for tag in vlan] == [
        ("5", "untagged"), ("4", None), ("6", None), ("9", None),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("networks", "message"), [({}, 'network="VM Network:br0"'), ({"vmbr0": "br0"}, "no interface is on")]
)
def test_a_network_without_a_bridge_is_refused(networks, message):
    with pytest.raises(SourceError, match=message):
        connect_cards(read("vmx", VMX), networks)


@pytest.mark.parametrize("kind", ["vmx", "ovf"])
@pytest.mark.parametrize(
    ("devices", "is_windows", "bus", "model"),
    [(AS_IS, False, "scsi", "vmxnet3"), (VIRTIO, False, "virtio", "virtio"), (EMULATED, True, "sata", "e1000e")],
)
def test_the_devices_of_a_guest_of_vmware(kind, devices, is_windows, bus, model):
    text = READERS[kind][1].replace("debian12", "windows2019srv" if is_windows else "debian12")
    domain = define(choose_devices(read(kind, text), devices))
    assert domain.find("devices/disk[@device='disk']/target").get("bus") == bus
    assert domain.find("devices/interface/model").get("type") == model
    assert domain.find("devices/interface/mac").get("address") == "00:50:56:8a:10:02"
    assert slot_numbers.take_out(domain) == (None if is_windows else {"1": 192})


@pytest.mark.parametrize("change", [("pvscsi", "lsilogic"), ("memSize", 'firmware = "efi"\nmemSize')])
def test_a_disk_that_qemu_could_not_boot_from_goes_to_sata(change):
    machine = choose_devices(read("vmx", VMX.replace(*change)), AS_IS)
    assert machine.disks[0].bus == "sata"
    assert any(note.startswith("scsi0:0: on SATA") for note in machine.changed)


@pytest.mark.parametrize(("version", "begin"), [("19", "03020142-0504-0706-0809"), ("11", "42010203-0405-0607-0809")])
def test_the_uuid_is_the_one_that_the_guest_has_seen(version, begin):
    assert read("vmx", VMX.replace('"19"', f'"{version}"')).uuid.startswith(begin)


def test_copies_and_second_sites_keep_the_names_of_cards_and_no_other_argument():
    xml = render(choose_devices(read("vmx", VMX.replace('"192"', '"1184"')), AS_IS))
    xml = xml.replace("</qemu:commandline>", "<qemu:arg value='-chardev'/></qemu:commandline>")
    copy = proof_definition.make_definition(xml, name="copy", uuid=UUID, disks={}, nvram="/nvram")
    abroad, lost = foreign_definition.keep_allowed(xml)
    assert lost == ["<qemu:commandline>"]
    for text in (copy, abroad):
        assert ("-chardev" in text, slot_numbers.take_out(ElementTree.fromstring(text))) == (False, {"1": 161})


def test_an_appliance_gets_its_default_configuration():
    offer = '<DeploymentOptionSection><Configuration ovf:id="s"/><Configuration ovf:id="l" ovf:default="true"/>'
    item = '<Item ovf:configuration="{}"><r:InstanceID>2</r:InstanceID><r:ResourceType>4</r:ResourceType>'
    item += "<r:VirtualQuantity>{}</r:VirtualQuantity></Item>"
    text = OVF.replace("<DiskSection>", f"{offer}</DeploymentOptionSection><DiskSection>")
    machine = read("ovf", text.replace("</VirtualHardwareSection>", f"{item.format('l', 4096)}{item.format('s', 512)}"
                                       "</VirtualHardwareSection>"))  # fmt: skip
    assert (machine.memory_mib, machine.left_out[0]) == (4096, "the configuration s (l is taken)")


@pytest.mark.parametrize(
    ("kind", "old", "new", "message"),
    [
        ("conf", "numa: 0", "lock: suspended", "lock: "),
        ("conf", "numa: 0", "scsi1: /dev/sda", "scsi1: /dev/sda is not a volume"),
        ("conf", "numa: 0", "scsi1: local:101/../../x", "is not a volume"),
        ("conf", "numa: 0", "arch: aarch64", "arch: "),
        ("conf", "numa: 0", "rootfs: local:subvol-101-disk-0", "is a container"),
        ("conf", "numa: 0", "lxc.cap.drop:", "is a container"),
        ("virtualbox", '"EFI"', '"EFI32"', "Firmware: not valid"),
        ("conf", "memory: 256", "memory: much", "memory: not valid"),
        ("vmx", "sound.present", "vtpm.present", "vtpm: "),
        ("vmx", "tools.syncTime", "encryption.keySafe", "encrypted"),
        ("vmx", "tools.syncTime", "checkpoint.vmState", "suspended"),
        ("vmx", "tools.syncTime", "scsi0.sharedBus", "shared with other guests"),
        ("vmx", "tools.syncTime", "scsi0:0.sharing", "shared with other guests"),
        ("vmx", "tools.syncTime", "MEMSIZE", "given twice"),
        ("ovf", "<r:ResourceType>23", "<r:ResourceSubType>vmware.vtpm</r:ResourceSubType><r:ResourceType>1", "vTPM"),
        ("ovf", "<Envelope ", "<!DOCTYPE Envelope>\n<Envelope ", "DOCTYPE"),
        ("ovf", 'ovf:diskId="disk1"', 'ovf:diskId="disk1" ovf:parentRef="disk0"', "snapshot"),
        ("ovf", "</Envelope>", "<VirtualSystem/></Envelope>", "2 machines"),
    ],
)
def test_what_cannot_be_imported_is_refused_by_name(kind, old, new, message):
    with pytest.raises(SourceError, match=re.escape(message)):
        read(kind, READERS[kind][1].replace(old, new))


@pytest.mark.parametrize(
    ("kind", "old", "new"),
    [
        ("conf", "numa: 0", "novel: 1"),
        *(("conf", f"{key}: ", f"{key}: novel=1,") for key in
          ("net0", "scsi0", "agent", "boot", "cpu", "memory", "machine", "smbios1", "efidisk0", "tpmstate0")),
        *(("vmx", "tools.syncTime", key) for key in ("novel", "scsi0:0.novel", "ethernet0.novel", "scsi0.novel")),
        ("vmx", "sound", "novel0"),
        ("ovf", "USB controller", "novel"),
        ("ovf", "cpuHotAddEnabled", "novel"),
        ("ovf", "slotInfo.pciSlotNumber", "novel"),
        ("ovf", "<Name>", "<novelSection/><Name>"),
        ("ovf", "<Name>", '<ProductSection><Property ovf:key="novel"/></ProductSection><Name>'),
        ("virtualbox", "<Display", "<novel"),
    ],
)  # fmt: skip
def test_what_is_not_known_is_named(kind, old, new):
    assert "novel" in " ".join(read(kind, READERS[kind][1].replace(old, new)).left_out)


@pytest.mark.parametrize("kind", list(READERS))
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_file_is_read_with_any_line_ends_and_a_byte_order_mark(kind, line_end, encoding):
    parse = READERS[kind][0]
    text = READERS[kind][1].replace("new1", "Büro")
    machine = parse(text.replace("\n", line_end).encode(encoding))
    assert (machine.name, machine) == ("Büro", parse(text.encode()))


@pytest.mark.parametrize(
    ("kind", "name", "named", "encoding"),
    [("vmx", "会計", "Shift_JIS", "shift_jis"), ("vmx", "CentOS 64 位", "GBK", "gbk"), ("vmx", "會計", "Big5", "big5"),
     ("vmx", "회계", "windows-949-2000", "cp949"), ("vmx", "Учёт", "windows-1251", "cp1251"),
     ("vmx", "Büro", "windows-1252", "cp1252"), ("vmx", "Büro", "windows-1252", "utf-8-sig"),
     ("ovf", "Büro", "ISO-8859-1", "latin-1"), ("ovf", "Büro", "UTF-16", "utf-16"), ("ovf", "位", "GBK", "gbk")],
)  # fmt: skip
def test_a_file_is_read_in_the_encoding_that_it_declares(kind, name, named, encoding):
    text = READERS[kind][1].replace("new1", name).replace("UTF-8", named)
    assert READERS[kind][0](text.encode(encoding)).name == name


@pytest.mark.parametrize(
    ("kind", "named", "encoding", "cause"),
    [
        ("vmx", "UTF-8", "cp1252", r"line \d+: not UTF-8"),
        ("conf", "", "cp1252", r"line \d+: not UTF-8"),
        ("vmx", "UTF-8", "utf-16", "UTF-16"),
        ("conf", "", "utf-16-be", "UTF-16"),
        ("vmx", "cp125", "cp1252", "unknown encoding: cp125"),
        ("vmx", "hex", "utf-8", "unknown encoding: hex"),
        ("ovf", "UTF-8", "cp1252", "encoding"),
        ("ovf", "cp125", "cp1252", "cp125"),
    ],
)
def test_a_file_in_another_encoding_is_refused_with_the_cause(kind, named, encoding, cause):
    text = READERS[kind][1].replace("new1", "Büro").replace("UTF-8", named)
    with pytest.raises(SourceError, match=cause):
        READERS[kind][0](text.encode(encoding))


def test_each_item_that_names_an_empty_disk_gets_one_of_the_size_of_a_property():
    disk = '<Disk ovf:diskId="empty" ovf:capacity="${vami.size.app}" ovf:capacityAllocationUnits="byte * 2^30"/>'
    item = "<Item><r:HostResource>ovf:/disk/empty</r:HostResource><r:Parent>3</r:Parent>"
    item += "<r:ResourceType>17</r:ResourceType></Item>"
    product = '<ProductSection ovf:class="vami" ovf:instance="app"><Property ovf:key="size" ovf:value="5"/>'
    text = OVF.replace("</DiskSection>", f"{disk}</DiskSection>").replace("<Name>", f"{product}</ProductSection><Name>")
    text = text.replace("</VirtualHardwareSection>", f"{item * 2}</VirtualHardwareSection>")
    assert [drive.size >> 30 for drive in read("ovf", text).disks] == [2, 5, 5]
    with pytest.raises(SourceError, match="attached twice"):
        read("ovf", text.replace("disk/empty", "disk/disk1"))


def test_an_ovf_before_1_0_is_the_same_machine():
    text = OVF.replace("InstanceID", "InstanceId").replace(" xmlns:vmw", ' xmlns:xsi="xsi" xmlns:vmw')
    text = re.sub(r"</\w+Section>", "</Section>", re.sub(r"<(\w+Section)", r'<Section xsi:type="ovf:\1_Type"', text))
    text = text.replace("<VirtualSystem ", '<Content xsi:type="ovf:VirtualSystem_Type" ')
    assert read("ovf", text.replace("</VirtualSystem>", "</Content>")) == read("ovf", OVF)


WORDS = (
    *(b"", b"0", b"-1", b"9" * 30, b"1.5", "²".encode(), b"=", b",", b";", b":", b'"', b"<", b"&", b"[", b"|00", b"%"),
    *(b"\0", b"\xff", b"\n", b"\x1b", b"../", b"hex", b"idna", b"none", b"sata5", b"scsi30", b"TRUE", b"10", b"17"),
)  # fmt: skip


def mutate(content, chance):
    parts = re.split(rb"(\W)", content)
    for _ in range(chance.randint(1, 3)):
        at = chance.choice([at for at, part in enumerate(parts) if part])
        parts[at] = chance.choice((chance.choice(WORDS), chance.choice(parts)))
    return b"".join(parts)


@pytest.mark.parametrize("kind", list(READERS))
def test_any_file_is_refused_or_becomes_a_definition(kind):
    chance = random.Random(kind)
    (parse, text) = READERS[kind]
    counts = [0, 0]
    for _ in range(1500):
        try:
            machine = parse(mutate(text.encode(), chance))
            domain = define(machine if kind == "conf" else choose_devices(machine, chance.choice((AS_IS, VIRTIO))))
        except SourceError:
            counts[0] += 1
            continue
        counts[1] += 1
        targets = [target.get("dev") for target in domain.findall("devices/disk/target")]
        assert len(set(targets)) == len(machine.drives)
    assert min(counts) > 100


def test_any_descriptor_manifest_and_firmware_volume_is_refused_or_read():
    chance = random.Random(1)
    for parse, content in (
        (vmdk.parse_descriptor, b'encoding="UTF-8"\nparentCID=ffffffff\nRW 2048 VMFS "a-flat.vmdk" 0\nRW 8 ZERO\n'),
        (vmdk.parse_sparse_header, b"KDMV" + bytes([1, 0, 0, 0] * 4) + b"x" * 500),
        (ovf.parse_manifest, b"SHA256(a.vmdk)= 00ff\nSHA1 (a.ovf) = 00FF\n"),
        (lambda volume: firmware_volumes.extract_tpm_state("key", volume), b"nilmptws\1\0\0\0\x20\0\0\0\4" + bytes(40)),
    ):
        assert parse(content)
        refused = 0
        for _ in range(500):
            try:
                parse(mutate(content, chance))
            except SourceError:
                refused += 1
        assert 0 < refused < 500


def test_the_screen_of_an_imported_guest_does_not_listen():
    parse, content = READERS["conf"]
    (screen,) = define(parse(content.encode())).findall("devices/graphics")
    assert (screen.attrib, screen.find("listen").attrib) == ({"type": "vnc"}, {"type": "none"})
