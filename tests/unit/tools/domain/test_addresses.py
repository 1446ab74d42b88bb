"""What a definition inherits of another one's addresses, and which USB devices a host lacks."""

from __future__ import annotations

import pytest

from kvmha.store import blocks
from kvmha.tools.domain import addresses, disk_order, needs, new_machine, parse_tree, stand_in
from kvmha.tools.domain.differences import describe_differences
from kvmha.tools.domain.editor import respell
from kvmha.tools.domain.host_devices import UsbDevice
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.linux import usb_devices
from kvmha.tools.pacemaker import guest_definitions


def domain(*devices, machine="pc-q35-7.2"):
    lines = "".join(f"\n    {device}" for device in devices)
    return f"<domain><name>a</name><os><type machine='{machine}'/></os>\n  <devices>{lines}\n  </devices></domain>"


def at(bus, slot=0, function=0):
    return f"<address type='pci' domain='0x0000' bus='{bus:#04x}' slot='{slot:#04x}' function='{function:#x}'/>"


def card(number, address=""):
    return (
        f"<interface type='bridge'><mac address='52:54:00:00:00:0{number}'/><source bridge='b'/>{address}</interface>"
    )


def disk(path, target, address="", bus="virtio"):
    return f"<disk><source file='{path}'/><target dev='{target}' bus='{bus}'/>{address}</disk>"


def port(index):
    return f"<controller type='pci' index='{index}' model='pcie-root-port'>{at(0, 2, index - 1)}</controller>"


OTHERS = (
    "<controller type='pci' index='0' model='pcie-root'/>", *map(port, range(1, 8)),
    f"<controller type='usb' index='0' model='qemu-xhci'>{at(5)}</controller>",
    f"<memballoon model='virtio'>{at(6)}</memballoon>",
)  # fmt: skip

KNOWN = domain(card(1, at(1)), card(2, at(2)), disk("/a", "vda", at(3)), disk("/b", "vdb", at(4)), *OTHERS)


def buses(xml, tag):
    devices = parse_tree(xml).findall(f"devices/{tag}")
    return [(addresses.find_controller(device) or ("", None))[1] for device in devices]


@pytest.mark.parametrize(
    ("devices", "cards", "disks"),
    [
        ((card(2), disk("/b", "vdb")), [2], [4]),
        ((card(2), card(1), card(3)), [2, 1, None], []),
        ((disk("/b", "vda"),), [], [4]),
        ((disk("/moved", "vda"), disk("/new", "vdc")), [], [3, None]),
        ((disk("/a", "sda", bus="sata"),), [], [None]),
        ((card(1), card(2, "<address type='pci' bus='1'/>")), [None, 1], []),
        ((card(2, "<address type='pci'/>"),), [2], []),
    ],
    ids=["removed", "reordered", "renamed", "moved and new", "other bus", "place taken", "any place"],
)
def test_a_device_keeps_its_place_and_the_text_stays_the_same(devices, cards, disks):
    text = domain(*devices)
    new = addresses.inherit(text, KNOWN)
    assert (buses(new, "interface"), buses(new, "disk")) == (cards, disks)
    assert addresses.is_complete(new) == (None not in (*cards, *disks))
    assert addresses.inherit(text, new) == new == addresses.inherit(new, KNOWN)
    assert describe_differences(text, new) == []


def test_controllers_without_an_index_are_those_of_the_donor_in_their_order():
    text = domain("<controller type='pci' model='pcie-root-port'/>", "<controller type='usb'/>", card(1))
    new = addresses.inherit(text, KNOWN)
    assert addresses.list_controllers(parse_tree(new)).keys() == addresses.list_controllers(parse_tree(KNOWN)).keys()
    assert len(parse_tree(new).findall("devices/controller")) == 9
    assert addresses.inherit(text, new) == new


@pytest.mark.parametrize(
    "controller", ["type='usb' index='0' model='piix3-uhci'", "type='pci' index='7' model='pcie-to-pci-bridge'"]
)
def test_a_bus_of_another_model_does_not_get_the_place_of_the_old_one(controller):
    text = f"<controller {controller}/>"
    assert text.replace("'", '"') in addresses.inherit(domain(text), KNOWN)


def test_usb_companions_are_known_without_the_master_that_libvirt_adds():
    usb = "<controller type='usb' index='0' model='ich9-{}'>{}</controller>".format
    tablet = "<input type='tablet' bus='usb'>{}</input>".format
    given = domain(
        usb("ehci1", at(0, 29, 7)), usb("uhci1", f"<master startport='0'/>{at(0, 29)}"),
        tablet("<address type='usb' bus='0' port='1'/>"),
    )  # fmt: skip
    new = addresses.inherit(domain(usb("ehci1", ""), usb("uhci1", ""), tablet("")), given)
    assert new == respell(given.replace("<master startport='0'/>", ""))


def test_a_new_disk_and_a_seed_do_not_come_before_the_boot_disk_where_a_card_was():
    less = KNOWN.replace(card(1, at(1)), "")
    more = less.replace("</devices>", f"{disk('/c', 'vdc')}{disk('/d', 'vdd')}</devices>")
    assert buses(disk_order.place_new_disks(more), "disk") == [3, 4, 7, None]
    assert buses(new_machine.with_seed_alone(less, "/seed"), "disk") == [3, 4, 7]
    assert disk_order.place_new_disks(more, less.replace(port(7), "")) == more
    root = "<controller type='pci' index='0' model='pci-root'/>"
    old = domain(root, disk("/a", "vda", at(0, 4)), card(2, at(0, 5)), disk("/b", "vdb"), machine="pc")
    assert disk("/b", "vdb", at(0, 6)).replace("'", '"') in disk_order.place_new_disks(old)


def test_another_chipset_inherits_nothing():
    text = domain(card(1), machine="pc-i440fx-7.2")
    assert addresses.inherit(text, KNOWN) == text


def test_a_change_of_the_chipset_leaves_the_layout_to_libvirt():
    new = addresses.drop_stale(KNOWN.replace("q35", "i440fx"), KNOWN)
    assert "'pci'" not in new
    assert [len(buses(new, tag)) for tag in ("interface", "disk", "controller")] == [2, 2, 1]


@pytest.mark.parametrize("devices", ["", "<devices/>"])
def test_a_definition_without_devices_gets_the_controllers(devices):
    text = f"<domain><name>a</name><os><type machine='q35'/></os>{devices}</domain>"
    assert addresses.is_complete(addresses.inherit(text, KNOWN))


def test_a_disk_that_changes_its_bus_loses_its_address():
    changed = KNOWN.replace("dev='vdb' bus='virtio'", "dev='sda' bus='sata'")
    assert buses(addresses.drop_stale(changed, KNOWN), "disk") == [3, None]
    assert addresses.drop_stale(KNOWN, KNOWN) == KNOWN


def test_the_stand_in_has_nothing_that_could_be_deleted_with_it():
    own = "<uuid>6a1f5c1e</uuid><os firmware='efi'><nvram>/own/vars</nvram><type machine='q35'/></os>"
    tpm = "<tpm><backend type='emulator'><source path='/own/tpm'/></backend></tpm>"
    below = "<backingStore><source file='/own/base'/></backingStore>"
    xml = stand_in.make_stand_in(f"<domain>{own}<devices>{disk('/own/a', 'vda', below)}{tpm}</devices></domain>")
    assert "/own" not in xml
    assert "6a1f5c1e" not in xml


def test_addresses_take_little_room_in_the_configuration():
    def measure(make):
        definitions = {
            f"guest{n}": guest_definitions.StoredDefinition(xml=make(domain(card(1), disk(f"/{n}", "vda"))))
            for n in range(200)
        }
        return len(guest_definitions.to_properties(definitions)[blocks.DEFINITIONS.place])

    assert measure(lambda xml: addresses.inherit(xml, KNOWN)) - measure(str) < 200 * 40


IDS = "<vendor id='0x10c4'/><product id='60000'/>"


@pytest.mark.parametrize(
    ("kind", "written", "running"),
    [
        ("usb", f">{IDS}", " autoAddress='yes'><vendor id='0x10c4'/><product id='0xea60'/><address bus='1'/>"),
        ("pci", "><address bus='16' slot='0'/>", "><address domain='0x0000' bus='0x10' slot='0x00' function='0x0'/>"),
    ],
)  # fmt: skip
def test_a_device_of_the_host_is_the_same_in_the_words_of_libvirt(kind, written, running):
    old = domain(f"<hostdev type='{kind}'><source{written}</source></hostdev>")
    new = domain(f"<hostdev mode='subsystem' type='{kind}' managed='no'><source{running}</source></hostdev>")
    assert describe_differences(old, new) == []
    assert describe_differences(old, new.replace("0x10", "0x11"))


STICK, TWIN = (UsbDevice(product="10c4:ea60", bus=1, number=n, port=f"3.{n}") for n in (2, 3))


@pytest.mark.parametrize(
    ("source", "present", "missing"),
    [
        (f">{IDS}", [STICK], ""),
        (f">{IDS}", [STICK.replace(product="10c4:ea61")], "USB device 10c4:ea60"),
        (f" startupPolicy='requisite'>{IDS}", [], "USB device 10c4:ea60"),
        (f" startupPolicy='optional'>{IDS}", [], ""),
        (f">{IDS}", [STICK, TWIN], "single USB device 10c4:ea60 (it has 2; <address> in <source> names one)"),
        (f">{IDS}<address bus='1' device='3'/>", [STICK, TWIN], ""),
        (f">{IDS}<address bus='1' device='3'/>", [STICK], "USB device 10c4:ea60 at bus 1 device 3"),
        (f" autoAddress='yes'>{IDS}<address bus='1' device='3'/>", [STICK], ""),
        ("><address bus='0x1' port='3.3'/>", [STICK], "USB device at bus 1 port 3.3"),
    ],
)
def test_a_usb_device_is_looked_for_as_libvirt_does(source, present, missing):
    xml = domain(f"<hostdev mode='subsystem' type='usb'><source{source}</source></hostdev>")
    assert ", ".join(usb_devices.find_missing(parse_start_needs(xml).usb_devices, present)) == missing
    assert bool(needs.parse(xml).devices) == (IDS in source and "optional" not in source)
