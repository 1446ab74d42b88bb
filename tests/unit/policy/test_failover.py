"""Who goes on after a failure, who is fenced, who of a pair survives, and when fencing is not advised."""

from __future__ import annotations

from itertools import combinations

import pytest

from kvmha.policy import quorum
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, NodeFenceDevice, Resource
from kvmha.policy.recovery import failover
from kvmha.policy.recovery.failover import FailureEvent, predict_failover
from tests import policy_invariants


def node(name: str, *, delay: float = 0.0, devices: bool = True, **more) -> Node:
    fencing = (
        NodeFenceDevice(name=f"fence-{name}", agent="fence_ipmilan", delay_s=delay, delay_most_s=delay, usual_s=1.0),
    )
    return Node(name=name, fencing=fencing if devices else (), **more)


def guest(name: str, *nodes: str, priority: int = 0, **more) -> Resource:
    return Resource(name=name, agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=nodes, priority=priority, **more)


def cluster(*nodes: Node, device: quorum.VotingDevice | None = None, **more) -> ClusterSnapshot:
    voters = tuple(quorum.Voter(name=each.name, nodeid=number) for number, each in enumerate(nodes, 1))
    settings = quorum.QuorumSettings(voters=voters, two_node=len(nodes) == 2 and device is None, device=device)
    return ClusterSnapshot(nodes=nodes, quorum=settings, **more)


TRIPLE = cluster(node("n1"), node("n2"), node("n3"), resources=(guest("web1", "n1"), guest("web2", "n2")))


def codes(found: failover.FailoverOutlook) -> set[str]:
    return {caution.code for caution in found.warnings}


def test_the_others_go_on_and_fence_the_dead_node():
    found = predict_failover(TRIPLE, FailureEvent(dead=("n1",)))
    assert (found.acting, found.lost) == (("n2", "n3"), ("n1",))
    (fencing,) = found.fencings
    assert (fencing.node, fencing.asked_by, fencing.devices, fencing.fails) == (
        "n1",
        ("n2", "n3"),
        ("fence-n1",),
        False,
    )


def test_a_fencing_that_fails_is_said_and_fails():
    found = predict_failover(TRIPLE, FailureEvent(dead=("n1",), unfenceable=("n1",)))
    assert found.fencings[0].fails
    assert "not-fenced" in codes(found)


@pytest.mark.parametrize(("alive", "acting"), [(None, ("n2",)), (True, ("n2",)), (False, ())])
def test_a_quorum_device_that_does_not_vote_saves_nobody(alive, acting):
    pair = cluster(node("n1"), node("n2"), device=quorum.VotingDevice(votes=1), is_device_alive=alive)
    assert predict_failover(pair, FailureEvent(dead=("n1",))).acting == acting


def test_a_node_without_a_device_is_never_fenced():
    bare = cluster(node("n1", devices=False), node("n2"), node("n3"))
    found = predict_failover(bare, FailureEvent(dead=("n1",)))
    assert found.fencings[0].fails
    assert any("nothing can fence it" in caution.said for caution in found.warnings)


def test_a_fencing_that_was_never_seen_is_unproven_and_one_that_was_is_not():
    assert "fencing-unproven" in codes(predict_failover(TRIPLE, FailureEvent(dead=("n1",))))
    proven = TRIPLE.replace(nodes=tuple(each.replace(fenced_at=1.0) for each in TRIPLE.nodes))
    assert "fencing-unproven" not in codes(predict_failover(proven, FailureEvent(dead=("n1",))))


def test_without_quorum_nobody_acts_and_nobody_is_fenced():
    found = predict_failover(TRIPLE, FailureEvent(dead=("n1", "n2")))
    assert (found.acting, found.standing, found.fencings) == ((), ("n3",), ())


def test_a_part_that_ignores_quorum_acts_and_that_is_an_error():
    found = predict_failover(TRIPLE.replace(properties={"no-quorum-policy": "ignore"}), FailureEvent(dead=("n1", "n2")))
    assert found.acting == ("n3",)
    assert "no-quorum-ignored" in codes(found)


def test_the_node_that_is_cut_off_keeps_its_guests_and_that_is_said():
    frozen = TRIPLE.replace(properties={"no-quorum-policy": "freeze"})
    said = predict_failover(frozen, FailureEvent(cut=("n1",))).said
    assert "n1: no-quorum-policy=freeze: without quorum it keeps its resources running and starts nothing" in said


@pytest.mark.parametrize(
    ("delays", "survivor"),
    [
        pytest.param((5.0, 0.0), "n1", id="first-is-favoured"),
        pytest.param((0.0, 5.0), "n2", id="second-is-favoured"),
    ],
)
def test_the_side_whose_fencing_is_delayed_survives_the_split(delays, survivor):
    pair = cluster(node("n1", delay=delays[0]), node("n2", delay=delays[1]))
    found = predict_failover(pair, FailureEvent(cut=("n1",)))
    assert found.acting == (survivor,)
    assert "survives" in found.race


def test_a_split_without_a_delay_is_left_to_chance_and_that_is_said():
    assert "left to chance" in predict_failover(cluster(node("n1"), node("n2")), FailureEvent(cut=("n1",))).race


@pytest.mark.parametrize(
    ("unfenceable", "survivor", "said"),
    [
        (("n1",), "n1", "n1 fences n2, which cannot fence it, and survives"),
        (("n2",), "n2", "n2 fences n1, which cannot fence it, and survives"),
        (("n1", "n2"), "n1", "neither can fence the other: n1 and n2 keep their resources running, and start nothing"),
    ],
    ids=["first", "second", "both"],
)
def test_who_cannot_be_fenced_survives_the_split(unfenceable, survivor, said):
    pair = cluster(node("n1"), node("n2", delay=5.0))
    found = predict_failover(pair, FailureEvent(cut=("n1",), unfenceable=unfenceable))
    assert (found.acting, found.race) == ((survivor,), said)
    assert found.fencings[0].fails == (len(unfenceable) == 2)


def test_a_pair_without_fencing_is_no_race():
    bare = cluster(node("n1", devices=False), node("n2", devices=False))
    assert predict_failover(bare, FailureEvent(cut=("n1",))).race.startswith("neither can fence the other")
    off = bare.replace(properties={"stonith-enabled": "false"})
    assert "which then run twice" in predict_failover(off, FailureEvent(cut=("n1",))).race


def test_priority_fencing_delay_favours_the_node_with_the_guests_that_count():
    pair = cluster(
        node("n1"), node("n2"), resources=(guest("a", "n1", priority=1), guest("b", "n2", priority=10)),
        properties={"priority-fencing-delay": "15s"},
    )  # fmt: skip
    assert predict_failover(pair, FailureEvent(cut=("n1",))).acting == ("n2",)
    # A dead node does not shoot: the delay is only lost time then.
    assert predict_failover(pair, FailureEvent(dead=("n2",))).fencings[0].usual_s == 16.0
    assert predict_failover(pair, FailureEvent(dead=("n1",))).fencings[0].usual_s == 1.0


def test_fencing_is_not_advised_for_a_shared_cause_or_the_last_healthy_node():
    shared = failover.why_not_fence(TRIPLE, "n1", ("n1", "n2"))
    assert shared.startswith("n1 and n2 have the same fault, 2 of 3 nodes: the cause is shared")
    assert failover.why_not_fence(TRIPLE, "n1", ("n1",)) is None
    rest = cluster(node("n1"), node("n2", is_standby=True), node("n3", is_online=False))
    assert "last node that can run anything" in failover.why_not_fence(rest, "n1", ())


def test_who_is_lost_at_the_same_time_is_no_other_place_for_guests():
    assert failover.why_not_fence(TRIPLE, "n1", (), gone=("n2",)) is None
    assert "last node that can run anything" in failover.why_not_fence(TRIPLE, "n1", (), gone=("n2", "n3"))


@pytest.mark.parametrize("trouble", [FailureEvent(cut=("n1", "n2")), FailureEvent(without_storage=("n1", "n2"))])
def test_a_cause_that_nodes_share_is_said_of_each_of_them(trouble):
    found = [caution for caution in predict_failover(TRIPLE, trouble).warnings if caution.code == "shared-cause"]
    assert [caution.subject for caution in found] == ["n1", "n2"]


def test_one_node_that_loses_its_storage_is_no_storm():
    assert codes(predict_failover(TRIPLE, FailureEvent(without_storage=("n1",)))) == set()


def test_the_fencing_of_the_last_healthy_node_is_not_to_be_tried():
    rest = cluster(node("n1"), node("n2", is_standby=True), node("n3", is_standby=True))
    (said,) = [
        c.said for c in predict_failover(rest, FailureEvent(dead=("n1",))).warnings if c.code == "fencing-unproven"
    ]
    assert "do not test it now: n1 is the last node that can run anything" in said
    (said,) = [
        c.said for c in predict_failover(TRIPLE, FailureEvent(dead=("n1",))).warnings if c.code == "fencing-unproven"
    ]
    assert "test it before it is needed" in said


def test_no_corosync_conf_is_said_where_votes_are_assumed():
    assert "votes-assumed" in codes(predict_failover(TRIPLE.replace(quorum=None), FailureEvent(dead=("n1",))))


def test_fencing_that_is_off_is_an_error():
    off = TRIPLE.replace(properties={"stonith-enabled": "false"})
    assert "fencing-off" in codes(predict_failover(off, FailureEvent(dead=("n1",))))


@pytest.mark.parametrize("count", [2, 3, 4])
def test_whatever_dies_or_is_cut_off_no_part_without_quorum_fences(count):
    names = [f"n{number}" for number in range(1, count + 1)]
    whole = cluster(*(node(name) for name in names), resources=tuple(guest(f"g-{name}", name) for name in names))
    for size in range(count + 1):
        for dead in combinations(names, size):
            rest = [name for name in names if name not in dead]
            for cuts in range(len(rest) + 1):
                for cut in combinations(rest, cuts):
                    found = predict_failover(whole, FailureEvent(dead=dead, cut=cut))
                    policy_invariants.check_failover(whole, found, {})
                    assert set(found.standing) <= set(rest)
