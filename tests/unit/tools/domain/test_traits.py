"""What a running guest has, in words that are the same on every node."""

from __future__ import annotations

import pytest

from kvmha.policy.migration.migrated_guest import GuestCondition, GuestTraits, compare_conditions
from kvmha.tools.domain.traits import parse_traits

XML = """<domain type='kvm' id='{id}'><name>web1</name>
<cpu mode='custom' match='exact' check='full'><model fallback='forbid'>Nehalem</model>
<feature policy='require' name='vme'/><feature policy='disable' name='erms'/></cpu>
<devices><emulator>/usr/bin/qemu-system-x86_64</emulator>
<disk type='file' device='disk'><source file='/srv/web1.img' index='1'/><target dev='vda'/></disk>
<disk type='file' device='cdrom'>{media}<target dev='sda'/></disk>
<interface type='bridge'><mac address='52:54:00:00:00:07'/><source bridge='br0'/><target dev='vnet{id}'/></interface>
<console type='pty' tty='/dev/pts/{id}'><source path='/dev/pts/{id}'/></console>
<memballoon model='virtio'/></devices>
<seclabel type='dynamic' model='{model}' relabel='yes'><label>{label}</label></seclabel></domain>"""
HERE = XML.format(id=3, media="<source file='/srv/x.iso'/>", model="selinux", label="u:r:svirt_t:s0:c1,c2")


def test_what_a_node_gives_is_left_out():
    there = XML.format(id=8, media="<source file='/srv/x.iso'/>", model="selinux", label="u:r:svirt_t:s0:c8,c9")
    assert parse_traits(HERE) == parse_traits(there) == GuestTraits(
        devices=(
            "disk vda /srv/web1.img", "cdrom sda /srv/x.iso", "interface 52:54:00:00:00:07", "console pty",
            "memballoon virtio",
        ),
        processor=("Nehalem", "vme"),
        labels=("selinux u:r:svirt_t",),
    )  # fmt: skip


def test_the_group_of_its_process_may_have_another_number():
    here, there = (XML.format(id=3, media="", model="dac", label=f"+64055:+{group}") for group in (108, 109))
    assert parse_traits(here) == parse_traits(there)


def test_what_has_changed_is_named():
    there = XML.format(id=8, media="", model="dac", label="+0:+0").replace("name='vme'", "name='pcid'")
    before, after = (GuestCondition(traits=parse_traits(xml)) for xml in (HERE, there))
    assert [finding.said for finding in compare_conditions(before, after)] == [
        "its devices are now without cdrom sda /srv/x.iso and with cdrom sda",
        "its processor is now without vme and with pcid",
        "its security labels are now without selinux u:r:svirt_t and with dac +0",
    ]


def test_what_is_no_definition_is_refused():
    with pytest.raises(ValueError, match="not well-formed"):
        parse_traits("<domain>")
