"""What every test of a described cluster has: other nodes that are never asked, and lack nothing."""

from __future__ import annotations

import pytest

from kvmha.guests import definition, other_nodes
from kvmha.guests.other_nodes import OtherNode
from tests.unit.guests.cluster_in_memory import KeptDomains


@pytest.fixture(autouse=True)
def complete_nodes(monkeypatch):
    """Answer for the libvirt of the other nodes."""
    monkeypatch.setattr(other_nodes, "_query_node", lambda _host, node, _params, _needs: OtherNode(node=node))


@pytest.fixture(autouse=True)
def own_libvirt(monkeypatch):
    """Have this node's libvirt take every definition, and the machine's own be left alone."""
    monkeypatch.setattr(definition, "domains_at", lambda _host, _uri="": KeptDomains())
