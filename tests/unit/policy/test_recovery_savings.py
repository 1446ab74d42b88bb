"""What would have made a failover shorter."""

from __future__ import annotations

from kvmha.policy import timing
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, NodeFenceDevice, Resource
from kvmha.policy.recovery.recovery_savings import find_savings

DEVICE = NodeFenceDevice(name="fence-n2", agent="fence_ipmilan", usual_s=1.5)
GUEST = Resource(name="web1", agent="a", kind="guest", nodes=("n2",), start_s=1.0)
QUICK = ClusterSnapshot(
    nodes=(Node(name="n1"), Node(name="n2", fencing=(DEVICE,)), Node(name="n3")), resources=(GUEST,),
    totem=timing.totem(3, token=1300, coefficient=0, hold=30), properties={"transition-delay": "250ms"},
)  # fmt: skip
PHASES = {"detection": 2.8, "decision": 0.1, "fencing": 1.6, "start": 1.2}


def test_of_a_failover_without_needless_waits_nothing_is_said():
    assert find_savings(QUICK, "n2", PHASES) == ()


def test_settings_and_slow_parts_are_told_with_their_seconds_the_costliest_first():
    slow = QUICK.replace(
        totem=timing.totem(3), properties={},
        nodes=(Node(name="n1"), Node(name="n2", fencing=(DEVICE.replace(delay_s=3.0),))),
    )  # fmt: skip
    found = find_savings(slow, "n2", {**PHASES, "fencing": 14.5, "start": 3.5})
    assert [message.partition(" (")[0] for message in found] == [
        "fencing took 14.5 s instead of 4.5 s",
        "corosync waits 8.0 s for a silent node",
        "fence-n2 waits 3 s before it fences n2, so that two nodes do not fence each other; a quorum device makes the "
        "delay unnecessary",
        "what ran on n2 took 3.5 s to start instead of 1.0 s: the other nodes were busy",
        "the property transition-delay=250ms spares Pacemaker a pause of 0.7 s",
    ]


def test_a_failure_without_a_lost_node_has_no_such_phases():
    assert find_savings(QUICK.replace(properties={}), "", {}) == ()
