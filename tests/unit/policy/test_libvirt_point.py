"""Whose predicted time a silent libvirt takes away."""

from __future__ import annotations

import pytest

from kvmha.policy.cluster.cluster_snapshot import GUEST, INFINITY, ClusterSnapshot, LocationScore, Node, Resource
from kvmha.policy.guests.run_state import LibvirtAnswers
from kvmha.policy.protection import GuestProtection, ProtectionStatus
from kvmha.policy.protection.libvirt_point import with_answers


@pytest.mark.parametrize(
    ("banned", "level", "usual_s"), [((), "reduced", None), (("n2",), "reduced", 15.0), (("n3",), "bad", None)]
)
def test_a_node_counts_unless_the_guest_is_banned_from_it_also_if_no_size_is_known(banned, level, usual_s):
    snapshot = ClusterSnapshot(
        nodes=tuple(Node(name=name) for name in ("n1", "n2", "n3")),
        resources=(Resource(name="web1", agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=("n1",)),),
        preferences=tuple(LocationScore(id="ban", resource="web1", node=node, score=-INFINITY) for node in banned),
    )
    guest = GuestProtection(name="web1", nodes=("n1",), state="running", usual_s=15.0)
    answers = LibvirtAnswers(answered=("n1", "n3"), silent={"n2": "libvirt is not reachable"})
    status = with_answers(ProtectionStatus(points=(), guests=(guest,)), snapshot, answers)
    assert ([point.level for point in status.points], status.guests[0].usual_s) == ([level], usual_s)
