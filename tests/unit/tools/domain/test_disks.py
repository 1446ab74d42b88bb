"""A disk with all that lies between its storage and the guest, and how QEMU's programs are told of it."""

from __future__ import annotations

import pytest

from kvmha.tools.domain.disks import Disk, Image, Secret, parse_disks
from kvmha.tools.qemu import qemu_block

LUKS = "<encryption format='luks'><secret type='passphrase' usage='/a'/></encryption>"

DEVICE = Image(kind="block", path="/a")


def disk(attributes, inner):
    (found,) = parse_disks(f"<domain><devices><disk {attributes}>{inner}</disk></devices></domain>")
    return found


@pytest.mark.parametrize(
    ("attributes", "inner", "expected"),
    [
        ("type='block'", "<source dev='/a'/><shareable/>", Disk(image=DEVICE, is_shareable=True)),
        ("device='cdrom'", "", Disk(image=Image(), device="cdrom", is_read_only=True)),
        ("", "<source file='/a' startupPolicy='optional'/>", Disk(image=Image(path="/a"), is_optional=True)),
        ("", "<source file='/a'/><backingStore/>", Disk(image=Image(path="/a"), is_chain_whole=True)),
        (
            "type='volume'", "<source pool='p' volume='v'/>",
            Disk(image=Image(kind="volume", pool="p", volume="v", image_format="")),
        ),
        (
            "", "<source file='/a'/><backingStore><format type='vmdk'/><source file='/b'/></backingStore>",
            Disk(image=Image(path="/a"), chain=(Image(path="/b", image_format="vmdk"),)),
        ),
    ],
)  # fmt: skip
def test_a_disk_is_read_with_how_the_guest_opens_it(attributes, inner, expected):
    assert disk(attributes, inner) == expected


@pytest.mark.parametrize("inner", [f"<source file='/a'>{LUKS}</source>", f"<source file='/a'/>{LUKS}"])
def test_encryption_is_found_in_the_source_and_beside_it(inner):
    assert disk("", inner).image == Image(path="/a", encryption="luks", key=Secret(usage="/a"))


def test_each_layer_is_named_to_qemu_from_the_top_down():
    part = "<slices><slice type='storage' offset='512' size='4096'/></slices>"
    below = f"<backingStore type='block'><format type='raw'/><source dev='/b'>{part}{LUKS}</source><backingStore/>"
    layered = disk("", f"<driver type='qcow2'/><source file='/a'/>{below}</backingStore>")
    device = {"driver": "raw", "offset": 512, "size": 4096, "file": {"driver": "host_device", "filename": "/b"}}
    assert qemu_block.format_options(layered, (Secret(usage="/a"),)) == {
        "driver": "qcow2",
        "file": {"driver": "file", "filename": "/a"},
        "backing": {"driver": "luks", "key-secret": "secret0", "file": device},
    }


def test_a_disk_of_iscsi_is_opened_with_the_name_and_the_login_of_its_guest():
    login = "<auth username='web1'><secret type='iscsi' usage='san'/></auth>"
    way = f"<host name='san' port='3261'/><initiator><iqn name='iqn.2026-01.example:web1'/></initiator>{login}"
    lun = disk("type='network'", f"<source protocol='iscsi' name='iqn.2026-01.example:san/2'>{way}</source>")
    assert qemu_block.layers_error(lun) == ""
    assert qemu_block.format_options(lun, (Secret(usage="san", usage_type="iscsi"),))["file"] == {
        "driver": "iscsi",
        "transport": "tcp",
        "portal": "san:3261",
        "target": "iqn.2026-01.example:san",
        "lun": "2",
        "user": "web1",
        "password-secret": "secret0",
        "initiator-name": "iqn.2026-01.example:web1",
    }


@pytest.mark.parametrize(
    ("attributes", "inner", "error"),
    [
        ("", "<source file='/a'><dataStore/></source>", "kvmha does not know its <dataStore>"),
        ("", "<source file='/a' fdgroup='x'/>", "kvmha does not know its fdgroup"),
        (
            "",
            "<source file='/a'/><encryption format='luks' engine='librbd'/>",
            "does not know its encryption by librbd",
        ),
        ("", "<source file='/a'/><encryption format='qcow'/>", "opens only LUKS with a secret, and not qcow in raw"),
        ("type='network'", "<source protocol='ssh' name='a'/>", "opens no disk of the protocol ssh"),
        ("type='network'", "<source protocol='iscsi' name='a/1'/>", "it has no source"),
        ("type='nvme'", "<source namespace='1'/>", "opens no disk of the type nvme"),
        ("type='volume'", "<source pool='p' volume='v'/>", "its format is not named"),
    ],
)
def test_what_is_not_understood_is_refused(attributes, inner, error):
    assert error in qemu_block.layers_error(disk(attributes, inner))
