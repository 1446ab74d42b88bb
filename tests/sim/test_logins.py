"""A command logs in once on each node."""

from __future__ import annotations

from kvmha.store.files import SSH_SOCKETS
from tests.sim import clusters


def test_a_command_logs_in_once_on_each_node_and_leaves_no_connection():
    world = clusters.three_nodes()
    before = {name: node.logins for name, node in world.nodes.items()}
    world.kvmha("n1", "disk add db1 16M pool=one", rc=0)
    assert {name: node.logins - before[name] for name, node in world.nodes.items()} == {"n1": 0, "n2": 1, "n3": 1}
    assert world.nodes["n1"].files.names(SSH_SOCKETS.path) == []
