"""What libvirt would invent at each start is written into a definition."""

from __future__ import annotations

import re

import pytest

from kvmha.tools.domain import completion, editor, parse_identity

XML = """<?xml version="1.0"?>
<!-- the shop's server -->
<domain type='kvm'>
  <name>wéb1</name>
  <memory unit='GiB'>1</memory>
  <currentMemory unit='GiB'>1</currentMemory>
  <vcpu placement='static' current='1'>2</vcpu>
  <os><type arch="x86_64" machine="q35">hvm</type></os>
  <devices>
    <interface type='bridge'>
      <source bridge='br0'/>
    </interface>
    <interface type='bridge'>
      <mac address='52:54:00:00:00:07'/>
    </interface>
    <interface type='user'/>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
  </devices>
</domain>
"""


UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"


def complete(xml: str, earlier: str = "<domain/>") -> tuple[str, tuple[str, ...]]:
    macs = (f"52:54:00:00:00:0{number}" for number in (0, 2, 4))
    return completion.complete(
        xml, completion.read_identity(earlier), uuid=lambda: UUID, mac=lambda: next(macs), machine=lambda: "pc-q35-7.2"
    )


def test_what_libvirt_would_invent_is_written_down_and_the_rest_stays():
    text, notes = complete(XML)
    expected = XML.replace("</name>\n", f"</name>\n  <uuid>{UUID}</uuid>\n")
    expected = expected.replace("<source bridge", "<mac address='52:54:00:00:00:00'/>\n      <source bridge")
    expected = expected.replace("type='user'/>", "type='user'><mac address='52:54:00:00:00:02'/></interface>")
    expected = expected.replace('machine="q35"', 'machine="pc-q35-7.2"')
    expected = expected.replace("'2.0'", "'2.0' persistent_state='yes'")
    assert text == editor.respell(expected)
    assert notes == (
        f"UUID {UUID}", "MAC address 52:54:00:00:00:00", "MAC address 52:54:00:00:00:02", "machine type pc-q35-7.2",
        "persistent_state of its TPM",
    )  # fmt: skip
    assert complete(text) == (text, ())


def test_what_comes_from_the_earlier_definition_is_told_from_what_is_new():
    earlier = complete(XML)[0]
    notes = complete(XML, earlier)[1]
    assert set(notes) - completion.list_inherited_notes(earlier) == {"persistent_state of its TPM"}


def test_the_identity_is_what_was_completed():
    known = completion.read_identity(complete(XML)[0])
    assert (known.uuid, known.machine) == (UUID, "pc-q35-7.2")
    assert [card.mac[-2:] for card in known.cards] == ["00", "07", "02"]


@pytest.mark.parametrize(
    ("text", "uuid"),
    [
        ("<uuid/>", UUID),
        (f"<sysinfo type='smbios'><system><entry name='uuid'>{UUID[:-1]}7</entry></system></sysinfo>", f"{UUID[:-1]}7"),
    ],
    ids=["empty", "in-sysinfo"],
)
def test_there_is_one_uuid_afterwards(text, uuid):
    assert parse_identity(complete(f"<domain><name>a</name>{text}</domain>")[0].encode()).uuid == uuid


def cards(*words):
    """Return a definition with a card for each word: BRIDGE[.VLAN][/MODEL][=END-OF-ITS-ADDRESS]."""
    elements = []
    for word in words:
        bridge, vlan, model, mac = re.fullmatch(r"(\w+)(?:\.(\d+))?(?:/(\w+))?(?:=(\w+))?", word).groups()
        inner = f"<source bridge='{bridge}'/><model type='{model or 'virtio'}'/>"
        inner += f"<vlan><tag id='{vlan}'/></vlan>" if vlan else ""
        inner += f"<mac address='52:54:00:00:00:{mac}'/>" if mac else ""
        elements.append(f"<interface type='bridge'>{inner}</interface>")
    return f"<domain><name>a</name><devices>{''.join(elements)}</devices></domain>"


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        pytest.param("br0=aa", "br1 br0=aa", "00 aa", id="one-before-a-card-with-its-address"),
        pytest.param("br0=aa", "br1 br0", "00 aa", id="one-before"),
        pytest.param("br0=aa br1=bb", "br1", "bb", id="the-first-goes"),
        pytest.param("br0=aa br1=bb", "br1 br0", "bb aa", id="swapped"),
        pytest.param("br0=aa br1=bb", "br1 br2", "bb 00", id="one-goes-and-one-comes"),
        pytest.param("br0=aa", "br1", "aa", id="another-bridge"),
        pytest.param("br0=aa br0/e1000=bb", "br0/e1000", "bb", id="by-model"),
        pytest.param("br0.10=aa br0.20=bb", "br0.20", "bb", id="by-vlan"),
        pytest.param("br0=aa", "br0 br0=AA", "00 AA", id="never-twice"),
    ],
)
def test_a_card_keeps_its_address_when_another_comes_or_goes(before, after, expected):
    known = completion.read_identity(complete(cards(*after.split()), cards(*before.split()))[0])
    assert [card.mac[-2:] for card in known.cards] == expected.split()


def test_another_family_of_machines_is_not_replaced_by_the_old_one():
    earlier = XML.replace("q35", "pc-i440fx-6.2")
    assert completion.read_identity(complete(XML, earlier)[0]).machine == "pc-q35-7.2"
    assert completion.read_identity(complete(XML.replace("q35", "pc"), earlier)[0]).machine == "pc-i440fx-6.2"


def test_an_exact_machine_type_stays():
    xml = XML.replace("q35", "pc-i440fx-6.2")
    assert 'machine="pc-i440fx-6.2"' in complete(xml)[0]
