"""The node of a pair that is to survive a split, and what has to be laid over the delays of fence devices for it."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as some

from kvmha.policy import quorum
from kvmha.policy.cluster.cluster_snapshot import (
    FENCING,
    GUEST,
    INFINITY,
    ClusterSnapshot,
    FailedOperation,
    LocationScore,
    Node,
    NodeFenceDevice,
    ReplicaScore,
    Resource,
)
from kvmha.policy.fencing import survivor
from kvmha.policy.fencing.survivor import CHANGE, KEEP, REFUSE, choose_survivor
from kvmha.policy.journal import decisions
from kvmha.policy.recovery import failover
from kvmha.policy.recovery.failover import FailureEvent
from tests import policy_invariants


def node(name: str, *, delay: float = 0.0, usual: float = 1.0, **more) -> Node:
    fencing = (
        NodeFenceDevice(name=f"fence-{name}", agent="fence_x", delay_s=delay, delay_most_s=delay, usual_s=usual),
    )
    return Node(**{"name": name, "fencing": fencing, "memory_mib": 8192, **more})


def guest(name: str, *nodes: str, priority: int = 0, **more) -> Resource:
    made = {"agent": "ocf:kvmha:VirtualDomain", "kind": GUEST, "nodes": nodes, "memory_mib": 512, **more}
    return Resource(name=name, priority=priority, **made)


def pair(*nodes: Node, device: quorum.VotingDevice | None = None, **more) -> ClusterSnapshot:
    voters = tuple(quorum.Voter(name=each.name, nodeid=number) for number, each in enumerate(nodes, 1))
    settings = quorum.QuorumSettings(voters=voters, two_node=len(nodes) == 2 and device is None, device=device)
    return ClusterSnapshot(nodes=nodes, quorum=settings, is_quorate=True, **more)


def replicas(*scores: int | None) -> tuple[ReplicaScore, ...]:
    """Return those of a disk with these scores, and of one that is current on both nodes."""
    return tuple(
        ReplicaScore(disk=disk, resource="d", node=f"n{at}", score=score)
        for disk, of_disk in (("r1", scores), ("r2", (10000, 10000)))
        for at, score in enumerate(of_disk, 1)
    )


def applied(snapshot: ClusterSnapshot, found: survivor.SurvivorDecision) -> ClusterSnapshot:
    """Return the cluster after what was decided was written, as it would be read again."""

    def laid(name: str, device: NodeFenceDevice) -> NodeFenceDevice:
        own = (device.delay_s, device.delay_most_s) if device.unsteered is None else device.unsteered
        text = found.delays.get(device.name, "")
        if not text:
            return device.replace(delay_s=own[0], delay_most_s=own[1], steered="", unsteered=None)
        parts = dict(part.split(":") for part in text.split(";"))
        delay = float(parts.get(name, "0s").rstrip("s"))
        return device.replace(delay_s=delay, delay_most_s=max(delay, own[1]), steered=text, unsteered=own)

    return snapshot.replace(
        nodes=tuple(n.replace(fencing=tuple(laid(n.name, device) for device in n.fencing)) for n in snapshot.nodes)
    )


FRESH_ON_N2 = pair(node("n1"), node("n2"), resources=(guest("a", "n1", priority=9),), replicas=replicas(10, 10000))


def test_data_comes_first_then_faults_then_room_then_priorities():
    guests = (guest("a", "n1", priority=10), guest("b", "n2", priority=1))
    there = pair(node("n1"), node("n2"), resources=guests)
    assert survivor.preferred_node(there).reasons[0] == "the priority of its guests: 10 against 1"
    banned = (LocationScore(id="x", resource="a", node="n2", score=-INFINITY),)
    there = there.replace(resources=(guest("a", "n2", priority=1), guest("b", "n2", priority=10)))
    assert survivor.preferred_node(there).node == "n2"
    there = there.replace(preferences=tuple(each.replace(resource="b", node="n1") for each in banned))
    assert survivor.preferred_node(there).node == "n2"
    there = there.replace(preferences=tuple(each.replace(resource=r, node="n2") for each in banned for r in "ab"))
    # What runs where it may not is no reason for its node; here nothing has to find a place.
    assert survivor.preferred_node(there).node == "n2"
    ill = there.replace(failures=(FailedOperation(resource="a", node="n2", operation="monitor", rc=1),))
    assert survivor.preferred_node(ill).reasons[0] == "faults on it: 0 against 1"
    assert survivor.preferred_node(ill).node == "n1"
    fresh = survivor.preferred_node(ill.replace(replicas=replicas(None, 10000)))
    assert (fresh.node, fresh.device) == ("n2", "fence-n2")
    assert fresh.reasons[0] == "disks that only it has up to date: 1 against 0"


def test_the_one_that_has_room_for_the_others_guests_is_kept_before_priorities():
    there = pair(
        node("n1"), node("n2", memory_mib=2048),
        resources=(guest("a", "n1", memory_mib=4096), guest("b", "n2", priority=9)),
    )  # fmt: skip
    choice = survivor.preferred_node(there)
    assert choice.node == "n1"
    assert choice.reasons[0] == "guests without a place if the other one is lost: 0 against 1"


def test_a_size_that_nobody_knows_speaks_for_neither():
    there = pair(node("n1"), node("n2"), resources=(guest("a", "n1", memory_mib=None), guest("b", "n2", priority=9)))
    assert survivor.preferred_node(there).reasons[0] == "the priority of its guests: 9 against 0"


def test_the_other_ones_shot_is_through_before_its_own_begins():
    found = choose_survivor(FRESH_ON_N2)
    assert (found.act, found.choice.node, dict(found.delays)) == (CHANGE, "n2", {"fence-n2": "n2:3s"})
    assert failover.predict_failover(applied(FRESH_ON_N2, found), FailureEvent(cut=("n1",))).acting == ("n2",)
    assert choose_survivor(applied(FRESH_ON_N2, found)).act == KEEP


@pytest.mark.parametrize("score", [None, 10])
def test_a_rival_without_any_current_disk_waits_long_whatever_is_configured(score):
    there = FRESH_ON_N2.replace(nodes=(node("n1"), node("n2", delay=10.0)), replicas=replicas(score, 10000)[:2])
    found = choose_survivor(there)
    assert (found.act, dict(found.delays)) == (CHANGE, {"fence-n2": "n2:42s"})
    written = applied(there, found)
    assert choose_survivor(written).act == KEEP
    assert dict(choose_survivor(written.replace(replicas=replicas(10000, 10000))).delays) != dict(found.delays)


def test_where_the_configuration_does_it_nothing_is_laid_over_it():
    there = pair(node("n1", delay=3.0), node("n2"), resources=(guest("a", "n1"),))
    found = choose_survivor(there)
    assert (found.act, dict(found.delays), found.head_start_s) == (KEEP, {}, 2.0)


def test_a_configured_delay_of_the_wrong_node_is_outweighed_and_not_touched():
    there = FRESH_ON_N2.replace(nodes=(node("n1", delay=4.0), node("n2")))
    found = choose_survivor(there)
    assert dict(found.delays) == {"fence-n2": "n2:7s"}
    after = applied(there, found)
    assert after.node("n1").fencing[0].delay_s == 4.0
    assert failover.predict_failover(after, FailureEvent(cut=("n1",))).acting == ("n2",)


def test_chance_in_the_wrong_nodes_delay_is_outweighed_too():
    lucky = NodeFenceDevice(name="fence-n1", agent="fence_x", delay_s=0.0, delay_most_s=5.0, usual_s=1.0)
    assert dict(choose_survivor(FRESH_ON_N2.replace(nodes=(node("n1", fencing=(lucky,)), node("n2")))).delays) == {
        "fence-n2": "n2:8s"
    }


def test_priorities_that_speak_for_the_other_one_are_outweighed():
    there = FRESH_ON_N2.replace(properties={"priority-fencing-delay": "10s"})
    found = choose_survivor(there)
    assert dict(found.delays) == {"fence-n2": "n2:13s"}
    assert failover.predict_failover(applied(there, found), FailureEvent(cut=("n1",))).acting == ("n2",)


def test_priority_fencing_delay_alone_does_it_where_priorities_decide():
    there = pair(
        node("n1"), node("n2"), resources=(guest("a", "n1", priority=1), guest("b", "n2", priority=5)),
        properties={"priority-fencing-delay": "10s"},
    )  # fmt: skip
    assert choose_survivor(there).act == KEEP
    slow = there.replace(nodes=(node("n1", usual=4.0), node("n2")), properties={"priority-fencing-delay": "2s"})
    assert dict(choose_survivor(slow).delays) == {"fence-n2": "n2:5s"}


def test_it_follows_and_takes_back_what_it_wrote():
    written = applied(FRESH_ON_N2, choose_survivor(FRESH_ON_N2))
    turned = choose_survivor(written.replace(replicas=replicas(10000, 10)))
    assert (turned.act, dict(turned.delays), dict(turned.now)) == (CHANGE, {"fence-n1": "n1:3s"}, {"fence-n2": "n2:3s"})
    both = pair(node("n1", delay=3.0), node("n2"), resources=FRESH_ON_N2.resources, replicas=replicas(10, 10000))
    back = choose_survivor(applied(both, choose_survivor(both)).replace(replicas=replicas(10000, 10000)))
    assert (back.act, dict(back.delays)) == (CHANGE, {})


def test_guests_that_move_to_and_fro_write_nothing():
    there = pair(node("n1"), node("n2"), resources=(guest("a", "n1"), guest("b", "n1"), guest("c", "n2")))
    first = choose_survivor(there)
    assert dict(first.delays) == {"fence-n1": "n1:3s"}
    moved = applied(there, first).replace(resources=(guest("a", "n2"), guest("b", "n2"), guest("c", "n2")))
    assert choose_survivor(moved).act == KEEP


@pytest.mark.parametrize(("usual", "act"), [(0.6, KEEP), (1.0, KEEP), (2.9, KEEP), (3.1, CHANGE)])
def test_a_measured_time_that_is_another_one_writes_nothing_while_the_delay_does(usual, act):
    written = applied(FRESH_ON_N2, choose_survivor(FRESH_ON_N2))
    (device,) = written.nodes[0].fencing
    slower = written.nodes[0].replace(fencing=(device.replace(usual_s=usual),))
    assert choose_survivor(written.replace(nodes=(slower, written.nodes[1]))).act == act


def test_one_device_for_both_waits_for_one_of_them():
    shared = NodeFenceDevice(name="sbd", agent="fence_sbd", usual_s=4.0)
    there = FRESH_ON_N2.replace(nodes=(node("n1", fencing=(shared,)), node("n2", fencing=(shared,))))
    found = choose_survivor(there)
    assert dict(found.delays) == {"sbd": "n1:0s;n2:7s"}
    assert failover.predict_failover(applied(there, found), FailureEvent(cut=("n1",))).acting == ("n2",)


def test_the_longer_name_comes_first_for_pacemaker_takes_the_first_that_fits():
    shared = NodeFenceDevice(name="sbd", agent="fence_sbd", usual_s=4.0)
    nodes = (node("n1", fencing=(shared,)), node("n12", fencing=(shared,)))
    there = pair(*nodes, resources=(guest("a", "n1", priority=1),))
    assert dict(choose_survivor(there).delays) == {"sbd": "n12:0s;n1:7s"}


def failed(resource: str, *nodes: str) -> tuple[FailedOperation, ...]:
    return tuple(FailedOperation(resource=resource, node=name, operation="monitor", rc=1) for name in nodes)


FENCE = Resource(name="fence-n1", agent="stonith:fence_x", kind=FENCING, nodes=("n2",))


BY_PRIORITY = pair(node("n1"), node("n2"), resources=(guest("a", "n2", priority=9),))

PASSING_TROUBLES = [
    pytest.param({"nodes": (node("n1", is_online=False), node("n2"))}, "not-whole", id="off"),
    pytest.param({"nodes": (node("n1", is_pending=True), node("n2"))}, "not-whole", id="joining"),
    pytest.param({"resources": (FENCE,), "failures": failed("fence-n1", "n2")}, "fence-device-failed", id="device"),
    pytest.param({"resources": (guest("a", "n1", pending="Migrating"),)}, "busy", id="a-guest-moves"),
    pytest.param({"failures": failed("d", "n1", "n2")}, "storm", id="both-suffer-the-same"),
    pytest.param(
        {"nodes": (node("n1"), node("n2", is_standby=True)), "failures": failed("d", "n1") + failed("e", "n1")},
        "storm",
        id="the-last-healthy-one",
    ),
]


def check_refusal(there: ClusterSnapshot, code: str) -> None:
    found = choose_survivor(there)
    assert (found.act, dict(found.delays)) == (REFUSE, {})
    assert code in {caution.code for caution in found.cautions}
    assert found.said
    before = applied(there, survivor.SurvivorDecision(act=KEEP, choice=None, delays={"fence-n1": "n1:9s"}))
    assert dict(choose_survivor(before).delays) == dict(choose_survivor(before).now)


@pytest.mark.parametrize(
    ("trouble", "code"),
    [
        ({"nodes": (node("n1", is_unclean=True), node("n2"))}, "not-whole"),
        ({"is_quorate": False}, "no-quorum"),
        ({"properties": {"stonith-enabled": "false"}}, "fencing-off"),
        ({"nodes": (node("n1"), node("n2", fencing=()))}, "no-device"),
    ],
)
def test_nothing_is_changed_where_no_delay_can_decide(trouble, code):
    check_refusal(FRESH_ON_N2.replace(**trouble), code)


@pytest.mark.parametrize(("trouble", "code"), PASSING_TROUBLES)
def test_in_trouble_the_delay_moves_for_data_and_for_nothing_else(trouble, code):
    check_refusal(BY_PRIORITY.replace(**trouble), code)
    there = FRESH_ON_N2.replace(**trouble)
    wrong = applied(there, survivor.SurvivorDecision(act=KEEP, choice=None, delays={"fence-n1": "n1:9s"}))
    found = choose_survivor(wrong)
    policy_invariants.check_survivor(wrong, found)
    assert (found.act, dict(found.delays)) == (CHANGE, {"fence-n2": "n2:3s"})


def test_the_priority_of_a_guest_that_migrates_counts_against_the_data():
    moving = (guest("a", "n2", priority=9, pending="Migrating"),)
    there = FRESH_ON_N2.replace(resources=moving, properties={"priority-fencing-delay": "10s"})
    assert dict(choose_survivor(there).delays) == {"fence-n2": "n2:13s"}


def test_remarks_of_both_monitors_are_no_shared_fault():
    remarks = tuple(each.replace(rc=190) for each in failed("d", "n1", "n2"))
    assert choose_survivor(BY_PRIORITY.replace(failures=remarks)).act == CHANGE


def test_a_monitor_that_is_under_way_disturbs_nobody():
    there = BY_PRIORITY.replace(resources=(guest("a", "n1", pending="Monitoring"),))
    assert choose_survivor(there).act == CHANGE


def test_where_votes_decide_nothing_is_written_and_what_was_is_taken_away():
    triple = pair(node("n1"), node("n2"), node("n3"))
    assert (choose_survivor(triple).act, choose_survivor(triple).choice) == (KEEP, None)
    grown = applied(triple, survivor.SurvivorDecision(act=KEEP, choice=None, delays={"fence-n1": "n1:3s"}))
    assert (choose_survivor(grown).act, dict(choose_survivor(grown).delays)) == (CHANGE, {})
    assert choose_survivor(pair(node("n1"), node("n2"), device=quorum.VotingDevice(votes=1))).act == KEEP


def test_a_decision_is_written_down_whole_and_made_again():
    found = choose_survivor(FRESH_ON_N2)
    inputs = {"snapshot": decisions.encode_value(FRESH_ON_N2)}
    kind = decisions.find_kind("survivor")
    again = kind.decider()(**{name: decisions.decode_value(value) for name, value in inputs.items()})
    assert decisions.encode_value(again) == decisions.encode_value(found)


SCORES = some.sampled_from([None, 10, 1000, 10000])
DELAYS = some.sampled_from([0.0, 1.0, 2.0, 5.0])


@given(
    delays=some.tuples(DELAYS, DELAYS),
    usual=some.tuples(some.sampled_from([0.3, 1.0, 4.0]), some.sampled_from([0.3, 1.0, 4.0])),
    scores=some.tuples(SCORES, SCORES),
    places=some.lists(some.sampled_from(["n1", "n2"]), max_size=4),
    priorities=some.lists(some.integers(0, 9), min_size=4, max_size=4),
    standby=some.booleans(),
    weight=some.sampled_from(["0s", "4s", "15s"]),
)
def test_whatever_the_pair_is_like_the_one_to_keep_survives_once_it_is_written_and_that_is_the_end_of_it(
    delays, usual, scores, places, priorities, standby, weight
):
    there = pair(
        node("n1", delay=delays[0], usual=usual[0], is_standby=standby), node("n2", delay=delays[1], usual=usual[1]),
        resources=tuple(
            guest(f"g{at}", place, priority=priorities[at]) for at, place in enumerate(places)
        ),
        replicas=replicas(*scores), properties={"priority-fencing-delay": weight},
    )  # fmt: skip
    found = choose_survivor(there)
    policy_invariants.check_survivor(there, found)
    if found.act == REFUSE:
        return
    after = applied(there, found)
    again = choose_survivor(after)
    policy_invariants.check_survivor(after, again)
    assert again.act == KEEP
    assert again.choice.node == found.choice.node
    look = failover.predict_failover(after, FailureEvent(cut=("n1",)))
    assert look.acting == (found.choice.node,)
    # The rival is off before its own shot begins, and so only one of the two is ever fenced.
    assert survivor.head_start_seconds(after, found.choice.node, found.choice.rival) >= 0
