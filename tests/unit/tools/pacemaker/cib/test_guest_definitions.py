"""The guests' definitions in the XML of a configuration."""

from __future__ import annotations

import pytest

from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions, own_properties
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError, StoredDefinition

WEB1, WEB2 = (StoredDefinition(xml=f"<domain><name>{name}</name></domain>") for name in ("web1", "web2"))


@pytest.fixture
def root():
    return cib.parse_tree("<cib><configuration><crm_config/><nodes/><resources/><constraints/></configuration></cib>")


def test_definitions_are_read_as_they_were_written(root):
    assert guest_definitions.read(root) == {}
    guest_definitions.write(root, {"web1": WEB1})
    guest_definitions.write(root, {**guest_definitions.read(root), "web2": WEB2})
    assert guest_definitions.read(root) == {"web1": WEB1, "web2": WEB2}


def test_damaged_definitions_are_not_written_over(root):
    own_properties.write(root, blocks.DEFINITIONS, {blocks.DEFINITIONS.place: "damaged"})
    with pytest.raises(DefinitionsError):
        guest_definitions.write(root, {"web1": WEB1})
    assert own_properties.read(cib.parse(cib.format_tree(root)), blocks.DEFINITIONS) == {
        blocks.DEFINITIONS.place: "damaged"
    }
