"""What definitions need of their host by name."""

from __future__ import annotations

import pytest

from kvmha.policy.guests.guest_needs import GuestNeeds
from kvmha.tools.domain.needs import parse

PCI = "<source><address domain='0x0000' bus='0x3' slot='0x0a' function='0x0'/></source>"


def definition(devices="", *, head=""):
    return f"<domain><name>web1</name>{head}<devices>{devices}</devices></domain>"


@pytest.mark.parametrize(
    ("devices", "field", "names"),
    [
        ("<interface type='bridge'><source bridge='br1'/></interface>", "networks", ("br1",)),
        ("<interface type='network'><source network='lan'/></interface>", "networks", ("lan",)),
        ("<interface type='direct'><source dev='eth0' mode='bridge'/></interface>", "networks", ("eth0",)),
        ("<interface type='user'/>", "networks", ()),
        (f"<hostdev mode='subsystem' type='pci'>{PCI}</hostdev>", "devices", ("0000:03:0a.0",)),
        (f"<interface type='hostdev'>{PCI}</interface>", "devices", ("0000:03:0a.0",)),
        (
            "<hostdev type='usb'><source><vendor id='0x1d6b'/><product id='0x0104'/></source></hostdev>",
            "devices",
            ("1d6b:0104",),
        ),
        (
            "<hostdev type='mdev'><source><address uuid='c2177883-f1bb-47f0-914d-32a22e3a8804'/></source></hostdev>",
            "devices",
            ("c2177883-f1bb-47f0-914d-32a22e3a8804",),
        ),
        (
            "<hostdev type='pci'><source><address bus='16' slot='0X0A' function='01'/></source></hostdev>",
            "devices",
            ("0000:10:0a.1",),
        ),
        (
            "<hostdev type='usb'><source><vendor id='0x1D6B'/><product id='0x104'/></source></hostdev>",
            "devices",
            ("1d6b:0104",),
        ),
        (
            "<hostdev type='mdev'><source><address uuid='C2177883F1BB47F0914D32A22E3A8804'/></source></hostdev>",
            "devices",
            ("c2177883-f1bb-47f0-914d-32a22e3a8804",),
        ),
        ("<disk type='dir'><source dir='/srv/a/'/></disk>", "storage", ("/srv/a",)),
        ("<disk type='file'><source file='/srv/a'/></disk>", "storage", ("/srv/a",)),
        ("<disk type='block' device='lun'><source dev='/dev/vg0/a'/></disk>", "storage", ("/dev/vg0/a",)),
        ("<disk type='volume'><source pool='p' volume='v'/></disk>", "storage", ("p",)),
        ("<disk type='block'><source dev='/dev/drbd0'/></disk>", "storage", ()),
        ("<disk type='block'><source dev='/dev/drbd/by-res/web1/0'/></disk>", "storage", ()),
        ("<disk type='network'><source protocol='rbd' name='p/x'/></disk>", "storage", ()),
        ("<disk type='file' device='cdrom'><source file='/srv/x.iso'/></disk>", "storage", ()),
        ("<disk type='file'><source file='/srv/x' startupPolicy='optional'/></disk>", "storage", ()),
        ("<disk type='file'/><hostdev type='pci'/><interface type='bridge'/>", "storage", ()),
    ],
)
def test_a_device_names_what_it_needs(devices, field, names):
    assert parse(definition(devices)) == GuestNeeds(**{field: names})


def test_processors_and_what_they_have_to_know():
    cpu = (
        "<vcpu>4</vcpu><cpu mode='custom'><model>Skylake-Server</model><feature name='aes' policy='require'/>"
        "<feature name='hle' policy='disable'/></cpu>"
    )
    assert parse(definition(head=cpu)) == GuestNeeds(vcpus=4, features=("Skylake-Server", "aes"))
    assert parse(definition(head="<vcpu>many</vcpu><cpu mode='host-passthrough'/>")) == GuestNeeds()


def test_what_is_needed_twice_is_named_once():
    twice = "<interface type='bridge'><source bridge='br1'/></interface>" * 2
    assert parse(definition(twice)).networks == ("br1",)


def test_what_is_no_xml_is_refused():
    with pytest.raises(ValueError, match="it is not well-formed XML"):
        parse("<domain")


NIC = "<interface type='bridge'>{}</interface>"
DISK = "<disk type='file' device='disk'>{}</disk>"
FIRST = "<boot order='1'/>"
SECOND = "<boot order='2'/>"


@pytest.mark.parametrize(
    ("head", "nic", "disk", "is_first"),
    [
        pytest.param("<os><boot dev='network'/><boot dev='hd'/></os>", "", "", True, id="by kind"),
        pytest.param("<os><boot dev='hd'/><boot dev='network'/></os>", "", "", False, id="the disk comes first"),
        pytest.param("<os><boot dev='network'/></os>", "", "", False, id="it has no other"),
        pytest.param("", FIRST, SECOND, True, id="by device"),
        pytest.param("", SECOND, FIRST, False, id="by device, the disk first"),
        pytest.param("", FIRST, "", False, id="by device, and no other"),
        pytest.param("", f"{FIRST}<rom enabled='no'/>", SECOND, False, id="a card without a program to boot by"),
        pytest.param("<os><kernel>/k</kernel></os>", FIRST, SECOND, False, id="a kernel of its own"),
        pytest.param("", "", "", False, id="nothing said"),
    ],
)
def test_a_guest_that_tries_the_network_before_its_disk_is_told(head, nic, disk, is_first):
    assert parse(definition(NIC.format(nic) + DISK.format(disk), head=head)).tries_network_first is is_first


@pytest.mark.parametrize(
    ("menu", "seconds"),
    [
        ("<bootmenu enable='yes' timeout='3000'/>", 3.0), ("<bootmenu enable='yes'/>", 2.5),
        ("<bootmenu enable='no' timeout='3000'/>", 0.0), ("", 0.0),
    ],
)  # fmt: skip
def test_the_time_of_a_firmwares_menu_is_known(menu, seconds):
    assert parse(definition(head=f"<os>{menu}</os>")).boot_menu_s == seconds
