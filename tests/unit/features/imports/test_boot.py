"""What an imported guest boots from, with which firmware, and which of its cards is the first."""

from __future__ import annotations

import random
import re
import shutil

import pytest

from kvmha.policy.imports import boot_choice
from kvmha.policy.imports.boot_choice import CAN, CANNOT, MAY, SHOULD, Chance, DiskContent, EfiLoader
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.policy.imports.vmware_devices import AS_IS, choose_devices
from kvmha.tools.domain import slot_numbers
from kvmha.tools.guest_images import boot_sectors, virt_v2v
from kvmha.tools.qemu import uefi_variables
from tests.boot_disks import BIOS_BOOT, ESP, FREEBSD_BOOT, LINUX, MIB, WINDOWS_CODE, bios_code, gpt, mbr, uefi_disk
from tests.foreign_guests import CONF, OVF, VIRTUALBOX, VMX
from tests.unit.features.imports.test_readers import define, pci_path, read

CODE = bios_code("a")

VARIABLES = (bytes(uefi_variables.STORE) + uefi_variables.AUTHENTICATED_STORE).ljust(1024, b"\xff")

needs_mtools = pytest.mark.skipif(not shutil.which("mcopy"), reason="mtools is not installed")


def examine(disk):
    return boot_sectors.examine(lambda offset, size: disk[offset : offset + size].ljust(size, b"\0"))


@pytest.mark.parametrize(
    ("disk", "rank"),
    [
        (b"", CANNOT),
        (mbr(b"", (0x80, 0x83)), CANNOT),
        (mbr(CODE)[:510], CANNOT),
        (mbr(CODE), SHOULD),
        (mbr(CODE, (0, 7)), MAY),
        (mbr(CODE, (0x80, 7)), CAN),
        (mbr(CODE + b"GRUB ", (0, 0x83)), CAN),
        (mbr(CODE + b"This is not a bootable disk."), CANNOT),
        (mbr(WINDOWS_CODE, (0, 7)), CANNOT),
        (mbr(WINDOWS_CODE[:17], (0, 7)), CANNOT),
        (mbr(WINDOWS_CODE, (0x80, 7)), CANNOT),
        (mbr(WINDOWS_CODE, (0x80, 7)).ljust(MIB, b"\0") + mbr(CODE), CAN),
        (gpt(WINDOWS_CODE, ESP), CANNOT),
        (gpt(b"", BIOS_BOOT, LINUX), CANNOT),
        (gpt(CODE, BIOS_BOOT, LINUX), CAN),
        (gpt(CODE + b"Invalid partition table", FREEBSD_BOOT), CAN),
        (gpt(CODE, LINUX), MAY),
        (mbr(CODE + b"Missing operating system", (0, 0x83)), MAY),
    ],
    ids=range(18),
)
def test_what_bios_boots(disk, rank):
    assert examine(disk).bios.rank == rank


@needs_mtools
@pytest.mark.parametrize(
    ("files", "how", "rank", "path"),
    [
        (["efi/boot/bootx64.efi", "efi/debian/shimx64.efi"], {}, CAN, None),
        (["EFI/debian/grubx64.efi", "EFI/debian/shimx64.efi"], {"bits": 16}, CAN, r"\efi\debian\shimx64.efi"),
        ([*(f"EFI/systemd/a long name {n}" for n in range(9)), "EFI/systemd/systemd-bootx64.efi"], {"bits": 32}, CAN,
         r"\efi\systemd\systemd-bootx64.efi"),
        (["EFI/Microsoft/Boot/bootmgfw.efi"], {"has_gpt": False}, CAN, r"\efi\microsoft\boot\bootmgfw.efi"),
        (["startup.nsh"], {}, MAY, None),
        (["EFI/BOOT/BOOTIA32.EFI"], {}, CANNOT, None),
        ([], {}, CANNOT, None),
    ],
)  # fmt: skip
def test_what_uefi_boots(tmp_path, files, how, rank, path):
    content = examine(uefi_disk(tmp_path / "disk", "a", files=files, **how).read_bytes())
    assert (content.uefi.rank, content.loader and content.loader.path.lower(), content.bios.rank) == (
        rank,
        path,
        CANNOT,
    )


@needs_mtools
@pytest.mark.parametrize(("bits", "has_gpt"), [(12, True), (16, False), (32, True)])
def test_any_bytes_get_an_answer_in_few_reads(tmp_path, bits, has_gpt):
    def read(at, size):
        reads.append(size)
        assert (at >= 0, size >= 0, sum(reads) < 8 * MIB) == (True, True, True)
        return bytes(disk[at : at + size]).ljust(size, b"\0")

    with open(uefi_disk(tmp_path / "disk", "a", files=["EFI/a/grubx64.efi"], bits=bits, has_gpt=has_gpt), "rb") as file:
        whole = file.read(2 * MIB)
        chance = random.Random(1)
    written = (found.start() for found in re.finditer(rb"[^\0]", whole))
    used = [*range(446, 620), *range(1024, 1080), *range(MIB + 11, MIB + 48), *written]
    disk = bytearray(whole)
    ranks = set()
    for _ in range(1000):
        places = chance.sample(used, 8)
        reads = []
        for at in places:
            disk[at] = chance.choice((0, 255, chance.randrange(256)))
        content = boot_sectors.examine(read)
        ranks.add(content.uefi.rank)
        if content.loader:
            assert len(uefi_variables.with_boot_entry(VARIABLES, content.loader)) == len(VARIABLES)
        for at in places:
            disk[at] = whole[at]
    assert ranks == {CANNOT, MAY, CAN}


def test_any_template_of_variables_gets_an_entry_or_is_refused():
    loader = EfiLoader(path="\\EFI\\a\\grubx64.efi", number=1, start=2048, size=2048, signature=b"disk")
    whole = uefi_variables.with_boot_entry(VARIABLES, loader)
    chance = random.Random(1)
    outcomes = set()
    for _ in range(2000):
        template = bytearray(whole)
        for at in chance.sample(range(80, 420), 4):
            template[at] = chance.choice((0, 255, chance.randrange(256)))
        template = bytes(template[: chance.randrange(len(whole))])
        try:
            written = uefi_variables.with_boot_entry(template, loader)
        except ValueError:
            outcomes.add("refused")
        else:
            outcomes.add((len(written) == len(template), loader.path.encode("utf-16-le") in written))
    assert outcomes == {"refused", (True, True)}


def contents(machine, ranks, uefi=()):
    return {
        drive.key: DiskContent(bios=Chance(rank=bios, reason="that"), uefi=Chance(rank=other, reason="this"))
        for drive, bios, other in zip(machine.disks, ranks, (*uefi, *[CANNOT] * 9))
    }


def choose(machine, ranks, wanted=""):
    """Return the choice, with ? for a guess, and the devices in the order in which the firmware tries them."""
    machine, choice = boot_choice.choose_boot(machine, contents(machine, ranks), wanted)
    devices = sorted((each for each in (*machine.drives, *machine.cards) if each.boot), key=lambda each: each.boot)
    return choice.value + "?" * choice.is_guess, " ".join(each.key for each in devices)


def proxmox(line):
    return read("conf", CONF.replace("boot: order=scsi0;ide2;net0", f"{line}\nscsi1: a:vm-101-disk-1"))


@pytest.mark.parametrize(
    ("line", "ranks", "choice", "order"),
    [
        ("boot: order=scsi1;net0", (CAN, MAY), "scsi1", "scsi1 net0"),
        ("boot: order=scsi0;scsi1", (CANNOT, CAN), "scsi1?", "scsi1 scsi0"),
        ("boot: order=ide2;net0", (CANNOT, CAN), "scsi1?", "scsi1 ide2 net0"),
        ("boot: order=net0", (CAN, CAN), "network", "net0"),
        ("boot: order=net0;scsi0", (CAN, CAN), "scsi0", "net0 scsi0"),
        ("boot: order=ide2;net0;scsi0", (CANNOT, CANNOT), "network", "ide2 net0 scsi0"),
        ("boot:  ", (MAY, SHOULD), "scsi1?", "scsi1 scsi0"),
        ("boot: dc\nbootdisk: scsi1", (CAN, CAN), "scsi1", "ide2 scsi1"),
        ("boot: cdn\nbootdisk: virtio0", (CAN, CAN), "scsi0?", "scsi0 scsi1 ide2 net0"),
        ("bootdisk: scsi1", (CAN, CAN), "scsi1", "scsi1 ide2 net0"),
    ],
)
def test_the_boot_lines_of_proxmox(line, ranks, choice, order):
    assert choose(proxmox(line), ranks) == (choice, order)


@pytest.mark.parametrize("line", ["boot: order=scsi0;ide2;net0", "boot: order=ide2;net0", "boot: ", ""])
def test_a_guest_whose_disks_cannot_boot_is_refused(line):
    with pytest.raises(SourceError, match=r"none of its disks can boot with BIOS: scsi0 has that; .*boot=network"):
        choose(proxmox(line), (CANNOT, CANNOT))
    for wanted, first in (("network", "net0"), ("scsi1", "scsi1")):
        choice, order = choose(proxmox(line), (CANNOT, CANNOT), wanted)
        assert (choice, order.split()[0]) == (wanted, first)
    with pytest.raises(SourceError, match="expected scsi0, scsi1, network, none"):
        choose(proxmox(line), (CAN, CAN), "ide2")


TWO_DISKS = VMX + 'sata0:0.present = "TRUE"\nsata0:0.fileName = "b.vmdk"\n'

SECOND = """<Item><r:AddressOnParent>1</r:AddressOnParent><r:HostResource>ovf:/disk/disk2</r:HostResource>
<r:InstanceID>9</r:InstanceID><r:Parent>3</r:Parent><r:ResourceType>17</r:ResourceType></Item>"""


def export(inside="", after="", text=OVF):
    text = text.replace("</DiskSection>", '<Disk ovf:diskId="disk2" ovf:capacity="512" ovf:uuid="2"/></DiskSection>')
    return read("ovf", text.replace("</VirtualHardwareSection>", f"{SECOND}{inside}</VirtualHardwareSection>{after}"))


def box(inside):
    return export(text=VIRTUALBOX.replace('<Firmware type="EFI"/>', inside))


@pytest.mark.parametrize(
    ("machine", "choice", "order"),
    [
        (lambda: read("vmx", TWO_DISKS), "scsi0:0?", "scsi0:0 sata0:0"),
        (lambda: read("vmx", f'{TWO_DISKS}bios.hddOrder = "SATA0:0"'), "sata0:0", "sata0:0 scsi0:0"),
        (lambda: read("vmx", f'{VMX}bios.bootOrder = "ethernet0, CDROM"'), "scsi0:0", "ethernet0 ide1:0 scsi0:0"),
        (lambda: export(after='<vmw:BootOrderSection vmw:instanceId="9"/>'), "scsi0:1", "scsi0:1 scsi0:0"),
        (lambda: export(after="<BootDeviceSection><CIM_BootConfigSetting><CIM_BootSourceSetting><InstanceID>9"
                        "</InstanceID></CIM_BootSourceSetting></CIM_BootConfigSetting></BootDeviceSection>"),
         "scsi0:1", "scsi0:1 scsi0:0"),
        (lambda: export('<vmw:ExtraConfig vmw:key="bios.hddorder" vmw:value="scsi0:1"/>'),
         "scsi0:1", "scsi0:1 scsi0:0"),
        (lambda: box('<Boot><Order position="1" device="Network"/></Boot>'), "scsi0:0", "ethernet0 scsi0:0 scsi0:1"),
    ],
    ids=range(7),
)  # fmt: skip
def test_the_boot_order_of_vmware_and_virtualbox(machine, choice, order):
    assert choose(machine(), (CAN, CAN)) == (choice, order)


def test_the_system_is_the_first_disk_also_on_another_controller():
    machine = read("vmx", TWO_DISKS)
    machine, _ = boot_choice.choose_boot(machine, contents(machine, (CANNOT, CAN)), "")
    assert [(disk.key, disk.target) for disk in choose_devices(machine, AS_IS).disks] == [
        ("sata0:0", "sda"), ("scsi0:0", "sdb"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("kind", "text", "bios", "uefi", "wanted", "answer"),
    [
        ("ovf", OVF, CAN, CAN, "", "bios?"),
        ("ovf", OVF, MAY, CAN, "", "uefi?"),
        ("ovf", OVF, CAN, CAN, "uefi", "uefi"),
        ("ovf", OVF.replace('"cpuHotAddEnabled" vmw:value="true"', '"firmware" vmw:value="efi"'), CAN, MAY, "", "uefi"),
        ("ovf", VIRTUALBOX, CAN, CAN, "", "uefi"),
        ("ovf", VIRTUALBOX.replace('<Firmware type="EFI"/>', ""), CAN, CAN, "", "bios"),
        ("vmx", VMX, MAY, CAN, "", "bios"),
        ("vmx", VMX, CANNOT, CAN, "", "uefi?"),
        ("conf", CONF, CANNOT, CAN, "", "bios"),
    ],
    ids=range(9),
)
def test_the_firmware(kind, text, bios, uefi, wanted, answer):
    machine = read(kind, text)
    machine, choice = boot_choice.choose_firmware(machine, contents(machine, [bios], [uefi]), wanted)
    assert (choice.value + "?" * choice.is_guess, machine.is_uefi) == (answer, "uefi" in answer)


def with_slots(slots, more=""):
    text = re.sub(r"(?m)^ethernet.*\n", "", VMX) + more
    for number, slot in enumerate(slots):
        text += f'\nethernet{number}.present = "TRUE"\nethernet{number}.pciSlotNumber = "{slot}"'
    return read("vmx", text)


def count_cards(machine):
    """Return the numbers of the source's cards, as the buses of the definition have them."""
    machine = choose_devices(machine, AS_IS)
    buses = [int(each.get("bus"), 16) for each in define(machine).findall("devices/interface/address")]
    order = "".join(card.key[-1] for _, card in sorted(zip(buses, machine.cards), key=lambda pair: pair[0]))
    return order + "?" * boot_choice.describe_cards(machine).is_guess


@pytest.mark.parametrize(
    ("slots", "more", "order"),
    [
        ((160, 192, 224, 256, 1184), "", "04123"),
        ((192, 224, 256, 1184, 1216, 2208), "", "350412"),
        ((192, 33, 32), "", "210"),
        ((160, 192), 'pciBridge4.pciSlotNumber = "23"\npciBridge5.pciSlotNumber = "22"', "10"),
        ((-1, 192), "", "10?"),
        ((-1, -1), "", "01?"),
    ],
)
def test_cards_come_in_the_order_of_vmwares_bus(slots, more, order):
    assert count_cards(with_slots(slots, more)) == order


def test_the_user_has_the_last_word_on_the_order_of_cards():
    assert count_cards(boot_choice.order_cards(with_slots((-1, -1)), "ethernet1,ethernet0")) == "10"
    with pytest.raises(SourceError, match="each of ethernet0,ethernet1 once"):
        boot_choice.order_cards(with_slots((-1, -1)), "ethernet1")


def card_item(network, address):
    return f"<Item><r:AddressOnParent>{address}</r:AddressOnParent><r:Connection>{network}</r:Connection>" \
        "<r:ResourceType>10</r:ResourceType></Item>"  # fmt: skip


@pytest.mark.parametrize("first", [7, 0], ids=["ovftool", "vcenter-and-cloud-director"])
def test_the_cards_of_an_export_are_numbered_by_their_addresses_and_placed_by_any_setting(first):
    text = re.sub(r"(?s)<Item><r:Address>00:50.*?</Item>", card_item("lan", first + 1) + card_item("wan", first), OVF)
    assert [(card.key, card.network) for card in read("ovf", text).cards] == [
        ("ethernet0", "wan"),
        ("ethernet1", "lan"),
    ]
    slot = '<vmw:ExtraConfig vmw:key="ethernet{}.pciSlotNumber" vmw:value="{}"/>'
    assert count_cards(export(slot.format(0, 192) + slot.format(1, 1184), text=text)) == "10"


def test_the_cards_of_virtualbox_keep_their_addresses_and_their_networks_stay_apart():
    adapter = '<Adapter slot="{}" enabled="true" MACAddress="08002700000{}"><InternalNetwork name="{}"/></Adapter>'
    text = re.sub(r"(?s)<Item>(<r:Connection>).*?</Item>", card_item("Internal", "") * 2, VIRTUALBOX)
    machine = read("ovf", re.sub("<Adapter.*/>", adapter.format(0, 1, "wan") + adapter.format(2, 2, "lan"), text))
    domain = define(choose_devices(machine, AS_IS), {"wan": "br0", "lan": "br1"})
    assert [
        (pci_path(domain, card), card.find("mac").get("address"), card.find("source").get("bridge"))
        for card in domain.findall("devices/interface")
    ] == [((3,), "08:00:27:00:00:01", "br0"), ((9,), "08:00:27:00:00:02", "br1")]
    assert domain.findtext("uuid") == "0b6e2d1c-3a55-4c0e-9d77-5f1a2b3c4d5e"


def test_freebsd_is_promised_no_name_of_linux():
    machine = choose_devices(read("vmx", VMX.replace("debian12", "freebsd13")), AS_IS)
    assert slot_numbers.take_out(define(machine)) is None


def test_the_systems_that_virt_v2v_does_not_know():
    unknown = "freebsd13-64 solaris11_64Guest darwin21-64 vmkernel7 other other-64 otherGuest64 Other_64 OpenBSD_64 dos"
    unknown += " vmware-photon-64 coreos-64 ArchLinux_64 win98 win2000serv os2 netware6"
    known = "debian12-64 centos7_64Guest rhel9-64 sles15-64 windows2019srv-64 winnetstandard other5xlinux-64 Ubuntu_64"
    assert [name for name in f"{unknown} {known}".split() if virt_v2v.may_convert(name)] == known.split()
    assert virt_v2v.has_refused_system(["virt-v2v-in-place: error: virt-v2v is unable to convert this", "guest type"])
    assert not virt_v2v.has_refused_system(["virt-v2v-in-place: error: no installed kernel packages were found."])
    assert read("ovf", OVF.replace('"96" vmw:osType="debian12_64Guest"', '"78"')).system == "FreeBSD"
