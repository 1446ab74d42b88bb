"""What becomes of a lost node's guests where fencing is off."""

from __future__ import annotations

import pytest

from kvmha.policy.cluster.action_times import PlanMoment
from kvmha.policy.cluster.cluster_snapshot import ADDRESS, GUEST, ClusterSnapshot, Node, Resource
from kvmha.policy.recovery import whatif_answer
from kvmha.policy.recovery.failover import FailureEvent, predict_failover
from kvmha.policy.recovery.whatif_answer import HELD, STARTS, STOPS, TWICE, Fate, SimulatedEvents
from kvmha.policy.timing import exact_time

OFF = ClusterSnapshot(
    nodes=(Node(name="n1"), Node(name="n2"), Node(name="n3")),
    resources=(
        Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",), refuses_second_copy=True),
        Resource(name="old1", agent="b", kind=GUEST, nodes=("n1",)),
        Resource(name="vip", agent="c", kind=ADDRESS, nodes=("n1",)),
    ),
    properties={"stonith-enabled": "false"},
)
AFTER = {"web1": ("n2",), "old1": ("n2",), "vip": ("n3",)}
STARTED = tuple(PlanMoment(what="start", subject=name, begins=exact_time(5.0), ends=exact_time(6.0)) for name in AFTER)


@pytest.mark.parametrize(
    ("trouble", "others"),
    [(FailureEvent(cut=("n1",)), TWICE), (FailureEvent(dead=("n1",)), STARTS)],
    ids=["it-runs-on", "it-is-dead"],
)
def test_only_our_guests_wait_for_a_node_that_nobody_fences(trouble, others):
    found = whatif_answer.predict_fates(OFF, AFTER, predict_failover(OFF, trouble), STARTED, (), dead=trouble.dead)
    fates = {fate.name: fate for fate in found}
    assert {name: fate.how for name, fate in fates.items()} == {"web1": HELD, "old1": others, "vip": others}
    assert fates["web1"].said.startswith("it may still run on n1, and starts nowhere else until n1 is back")
    if others == TWICE:
        assert fates["old1"].after == ("n1", "n2")
        assert fates["old1"].said == "it runs on n1, and Pacemaker starts it on n2 as well: fencing is off"


def test_a_guest_that_runs_twice_is_an_error_and_a_start_that_is_refused_never_begins():
    planned = OFF.replace(resources=tuple(each.replace(nodes=AFTER[each.name]) for each in OFF.resources))
    trouble = FailureEvent(cut=("n1",))
    asked = SimulatedEvents(events=("cut n1",), trouble=trouble, before=OFF, planned=planned, rounds=())
    phase = whatif_answer.judge_phase(asked, predict_failover(OFF, trouble), bandwidth=100.0)
    assert {("held", "web1"), ("runs-twice", "old1")} <= {(each.code, each.subject) for each in phase.cautions}
    (refused,) = (each for each in whatif_answer._without_refused(STARTED, phase.fates) if each.begins is None)
    assert refused.subject == "web1"


@pytest.mark.parametrize(
    ("missing", "how", "said"),
    [
        ({}, STARTS, []),
        ({"n1": (), "n2": (), "n3": ()}, STARTS, []),
        ({"n1": ("/s.iso",), "n2": ()}, STARTS, []),
        ({"n2": ("/s.iso",), "n3": ()}, STARTS, ["n2: web1 does not start there: missing /s.iso"]),
        ({"n1": ("/s.iso",)}, STARTS, ["n2: not known whether it has /s.iso, which web1 needs and n1 lacks"]),
        ({"n2": ("/s.iso",), "n3": ("/s.iso",)}, STOPS, [
            "it does not come back: n2: web1 does not start there: missing /s.iso; n3: web1 does not start there: "
            "missing /s.iso"
        ]),
    ],
    ids=["nobody-looked", "all-there", "missing-only-elsewhere", "missing", "not-looked-at", "missing-everywhere"],
)  # fmt: skip
def test_a_start_without_its_files_is_an_error(missing, how, said):
    guest = Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",), missing=missing)
    before = ClusterSnapshot(nodes=OFF.nodes, resources=(guest,))
    nodes = (OFF.nodes[0].replace(is_online=False), *OFF.nodes[1:])
    planned = ClusterSnapshot(nodes=nodes, resources=(guest.replace(nodes=("n2",)),))
    outlook = predict_failover(before, FailureEvent(dead=("n1",)))
    fate = Fate(name="web1", kind=GUEST, before=("n1",), after=("n2",), how=STARTS)
    fates = whatif_answer._with_missing_files(planned, (fate,))
    assert [fate.how for fate in fates] == [how]
    cautions = whatif_answer.find_cautions(before, planned, outlook, fates)
    found = [(caution.severity, caution.said) for caution in cautions if caution.code in ("lacking", "not-recovered")]
    assert found == [("error", message) for message in said]
