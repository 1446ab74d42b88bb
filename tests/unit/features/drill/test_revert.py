"""Reverting a drill that moves guests removes what its killed command has left in the configuration."""

from __future__ import annotations

import pytest

from kvmha.cluster.downtime.drill_records import DrillSpec
from kvmha.features.drill import revert
from kvmha.nodes.access import NodeAccess
from kvmha.tools.pacemaker.cib import holds
from tests.unit.tools.pacemaker.test_orphaned_moves import ScriptedNode, with_move


@pytest.mark.parametrize(
    ("order", "left"),
    [
        (DrillSpec(drill="migrate", node="n1", guest="web1"), ()),
        (DrillSpec(drill="migrate-all", node="demo", guests=("web1", "web2")), ()),
        (DrillSpec(drill="drain", node="n1", guests=("web1",)), ()),
        (DrillSpec(drill="migrate", node="n1", guest="web2"), ("web1",)),
    ],
)
def test_only_the_constraints_of_the_drill_s_guests_are_removed(monkeypatch, order, left):
    host = ScriptedNode(with_move("web1"), monkeypatch)
    revert.revert_fault(NodeAccess(host, "n1"), order)
    assert holds.list_moved(host.edited()) == left
