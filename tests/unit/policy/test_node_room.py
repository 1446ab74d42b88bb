"""The room of each node."""

from __future__ import annotations

from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.policy.hosts.node_room import list_room


def guest(name, node, memory_mib):
    return Resource(name=name, agent="", kind=GUEST, nodes=(node,), memory_mib=memory_mib)


def test_what_is_free_is_told_only_where_all_sizes_are_known():
    nodes = (
        Node(name="n1", memory_mib=8192), Node(name="n2", memory_mib=8192, is_standby=True),
        Node(name="n3", memory_mib=1024, is_unclean=True), Node(name="n4"),
    )  # fmt: skip
    guests = (guest("a", "n1", 2048), guest("b", "n1", 1024), guest("c", "n2", None), guest("d", "n3", 2048))
    n1, n2, n3, n4 = list_room(ClusterSnapshot(nodes=nodes, resources=guests))
    assert (n1.level, n1.guests) == ("well", 2)
    assert 4096 < n1.free_mib < 8192 - 3072, "QEMU takes some too"
    assert (n2.level, n2.states, n2.free_mib) == ("reduced", ("standby",), None)
    assert (n3.level, n3.free_mib < 0) == ("bad", True)
    assert (n4.guests, n4.free_mib) == (0, None)
