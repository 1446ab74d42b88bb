"""The guests' definitions, packed into one property."""

from __future__ import annotations

import random
import zlib
from base64 import b64encode
from xml.sax.saxutils import quoteattr

import pytest

from kvmha.store import blocks
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError, StoredDefinition
from tests.fakes import FakeHost

QUERY = ("cibadmin", "--query", "--xpath", "//cluster_property_set[@id='kvmha-guests']")
WEB1 = StoredDefinition(
    xml="<domain><name>web1</name><!-- für Anna --></domain>",
    revision=3,
    changed_at=1_790_000_000.0,
    changed_by="root",
    changed_on="n1",
    passwords={"vnc": 'a"<&>b'},
)


def test_definitions_are_read_as_they_were_written():
    definitions = {"web1": WEB1, "db 1": StoredDefinition(xml="<domain/>")}
    properties = guest_definitions.to_properties(definitions)
    assert sorted(properties) == [blocks.DEFINITIONS.place, "passwd-web1"]
    assert guest_definitions.from_properties(properties) == definitions


def test_a_password_is_never_in_the_packed_property():
    packed = guest_definitions.to_properties({"web1": WEB1})[blocks.DEFINITIONS.place]
    assert packed == guest_definitions.to_properties({"web1": WEB1.replace(passwords={})})[blocks.DEFINITIONS.place]


def test_two_hundred_definitions_fit_into_a_message_of_pacemaker():
    seeded = random.Random(7)
    definitions = {
        f"guest{number}": StoredDefinition(
            xml="<domain type='kvm'>"
            + "".join(f"<disk><source file='/srv/{seeded.random()}'/><target dev='vda'/></disk>" for _ in range(4))
            + "<controller type='usb' index='0' model='qemu-xhci'/>" * 60
            + "</domain>"
        )
        for number in range(200)
    }
    assert len(guest_definitions.to_properties(definitions)[blocks.DEFINITIONS.place]) < 100 * 1024


@pytest.mark.parametrize(
    "value",
    [
        "",
        "none",
        b64encode(b"no zlib").decode(),
        b64encode(zlib.compress(b"[]")).decode(),
        b64encode(zlib.compress(b'{"format": 1, "guests": {"web1": {}}}')).decode(),
        b64encode(zlib.compress(b'{"format": 1, "guests": {"web1": 5}}')).decode(),
    ],
)
def test_a_damaged_value_is_an_error_and_not_an_empty_list(value):
    with pytest.raises(DefinitionsError, match="damaged"):
        guest_definitions.from_properties({blocks.DEFINITIONS.place: value})


def test_definitions_of_a_newer_version_are_not_guessed_at():
    value = b64encode(zlib.compress(b'{"format": 2, "guests": {}}')).decode()
    with pytest.raises(DefinitionsError, match="newer kvmha"):
        guest_definitions.from_properties({blocks.DEFINITIONS.place: value})


def test_a_node_asks_its_own_copy_of_the_configuration():
    host = FakeHost()
    pairs = "".join(
        f"<nvpair id='kvmha-guests-{name}' name='{name}' value={quoteattr(value)}/>"
        for name, value in guest_definitions.to_properties({"web1": WEB1}).items()
    )
    host.commands[QUERY] = f"<cluster_property_set id='kvmha-guests'>{pairs}</cluster_property_set>\n"
    assert guest_definitions.query(host, timeout=5.0) == {"web1": WEB1}


def test_a_cluster_without_definitions_has_none():
    host = FakeHost()
    host.commands[QUERY] = (105, "", "Call cib_query failed (-6): No such device or address")
    assert guest_definitions.query(host, timeout=5.0) == {}
