"""Memory and processors of a definition, and its room for more."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.tools.domain import differences, sizes
from kvmha.tools.domain.editor import respell
from kvmha.tools.domain.memory import parse_memory, parse_vcpus

PLAIN = """\
<domain type='kvm'>
  <name>web1</name>
  <memory unit='GiB'>1</memory>
  <currentMemory unit='GiB'>1</currentMemory>
  <vcpu placement='static'>2</vcpu>
  <os><type>hvm</type></os>
  <cpu mode='host-passthrough'/>
  <devices></devices>
</domain>
"""

ROOMY = sizes.with_room(PLAIN)

MODULE = (
    "<memory model='dimm'><target><size unit='KiB'>1048576</size><node>0</node></target>"
    "<address type='dimm' slot='0' base='0x100000000'/></memory>"
)

LIST = "<vcpus><vcpu id='0' enabled='yes'/><vcpu id='1' enabled='yes'/><vcpu id='2' enabled='no'/></vcpus>"

GROWN = ROOMY.replace("<devices/>", f"<devices>{MODULE}</devices>{LIST}").replace('"GiB">1<', '"GiB">2<')
"""As libvirt shows it after 1 GiB was plugged in."""


def test_sizes_change_in_place():
    expected = PLAIN.replace("'GiB'>1<", "'MiB'>4096<").replace(">2<", ">4<")
    assert sizes.set_vcpus(sizes.set_memory(PLAIN, 4096), 4) == respell(expected)


def test_a_missing_size_is_added():
    assert sizes.set_vcpus("<domain><name>a</name></domain>", 2) == "<domain><name>a</name><vcpu>2</vcpu></domain>"


@pytest.mark.parametrize(("count", "element"), [(1, '<vcpu current="1">4</vcpu>'), (5, "<vcpu>5</vcpu>")])
def test_spare_processors_stay_while_they_are_enough(count, element):
    assert element in sizes.set_vcpus("<domain><name>a</name><vcpu current='2'>4</vcpu></domain>", count)


@pytest.mark.parametrize(
    ("change", "inside"),
    [
        (sizes.set_memory, "<cpu><numa><cell id='0' memory='1'/><cell id='1' memory='1'/></numa></cpu>"),
        (sizes.set_memory, "<cpu><numa><cell memory='1'/></numa></cpu><devices><memory model='nvdimm'/></devices>"),
        (sizes.set_vcpus, "<cpu><numa><cell id='0' cpus='0'/><cell id='1' cpus='1'/></numa></cpu>"),
        (sizes.set_vcpus, "<vcpus><vcpu id='0' enabled='yes'/><vcpu id='3' enabled='yes'/></vcpus>"),
    ],
)
def test_a_size_that_stands_twice_is_refused(change, inside):
    with pytest.raises(sizes.SizeError):
        change(f"<domain><name>a</name>{inside}</domain>", 2)


@pytest.mark.parametrize(
    ("before", "count", "after"),
    [((1, 2, 1), 4, (1, 4, 1)), ((2, 1, 1), 4, (2, 2, 1)), ((2, 2, 2), 6, (1, 3, 2)), ((2, 2, 2), 3, (1, 3, 1))],
)
def test_a_plain_topology_follows_the_number(before, count, after):
    text = "<domain><name>a</name><vcpu>{}</vcpu><cpu><topology sockets='{}' cores='{}' threads='{}'/></cpu></domain>"
    changed = sizes.set_vcpus(text.format(before[0] * before[1] * before[2], *before), count)
    assert changed == respell(text.format(count, *after))


def test_room_is_not_counted():
    assert (parse_memory(ROOMY).mib, parse_memory(ROOMY).most_kib, parse_vcpus(ROOMY)) == (1024, 1 << 20, 2)
    room = sizes.Room(memory_mib=1024, most_memory_mib=8192, free_slot=0, vcpus=2, most_vcpus=16)
    assert sizes.parse_room(ROOMY) == room
    assert sizes.parse_room(GROWN) == room.replace(memory_mib=2048, free_slot=1)
    assert sizes.parse_room(PLAIN) == room.replace(most_memory_mib=1024, free_slot=None, most_vcpus=2)


@pytest.mark.parametrize("xml", [ROOMY, GROWN])
@pytest.mark.parametrize(("mib", "count"), [(512, 1), (8192, 16), (20_000, 17)])
def test_any_size_keeps_a_definition_whole(xml, mib, count):
    changed = sizes.set_vcpus(sizes.set_memory(xml, mib), count)
    room = sizes.parse_room(changed)
    assert (room.memory_mib, parse_memory(changed).mib, room.vcpus, room.free_slot) == (mib, mib, count, 0)
    assert room.most_memory_mib > mib
    assert f'cores="{room.most_vcpus}"' in changed
    assert f'cpus="0-{room.most_vcpus - 1}"' in changed


def test_memory_that_came_later_is_no_difference():
    stored = sizes.set_memory(ROOMY, 2048)
    assert differences.describe_differences(stored, GROWN) == []
    assert differences.find_dropped(stored, [ROOMY], GROWN) == []
    assert differences.describe_differences(ROOMY, GROWN) == ["memory: 1024 MiB -> 2048 MiB"]


def count_addresses_gib(xml):
    """Return where the addresses of a q35 end at most: 4 GiB, the room, 1 GiB for each slot, and 32 GiB for PCI."""
    most = ElementTree.fromstring(xml).find("maxMemory")
    return 4 + int(most.text) / 1024 + int(most.get("slots")) + 32


@pytest.mark.parametrize(
    ("gib", "most_gib", "bits"), [(1, 8, 36), (4, 24, 36), (8, 24, 36), (16, 128, 40), (900, 972, 40)]
)
def test_the_room_can_be_addressed(gib, most_gib, bits):
    xml = sizes.with_room(PLAIN.replace("'GiB'>1<", f"'GiB'>{gib}<"))
    assert sizes.parse_room(xml).most_memory_mib == most_gib * 1024
    assert count_addresses_gib(xml) <= 2 ** (bits - 30)


def test_a_guest_that_outgrows_its_room_stays_within_36_bits_while_it_can():
    assert count_addresses_gib(sizes.set_memory(ROOMY, 12 * 1024)) <= 64
    assert "maxMemory" not in sizes.set_memory(ROOMY, 28 * 1024)
    assert sizes.parse_room(sizes.set_memory(ROOMY, 32 * 1024)).most_memory_mib == 256 * 1024
