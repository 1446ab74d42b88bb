"""What is foretold of Pacemaker's scheduler against what it does, on CIBs that are made of numbers.

A difference in safety fails: other nodes fenced, a start while the guest may be active elsewhere, two places. So does
every other difference that has none of the reasons below; each of these needs something in the very CIB.
"""

from __future__ import annotations

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state import cluster as gather
from kvmha.policy.cluster.cluster_snapshot import FENCING, INFINITY, ClusterSnapshot
from kvmha.record import Record
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from tests import pacemaker, scheduler_model
from tests.drawn_cibs import drawn
from tests.scheduler_model import transition_safety
from tests.scheduler_model.transition_safety import FENCE, MIGRATE_FROM, MIGRATE_TO, START, STOP, Step

pytestmark = pytest.mark.covers("kvmha/cluster/whatif/", "kvmha/policy/")

SOME = 150
ALL = 2000
AT_LEAST_SAME = 0.93
"""The part of all CIBs for which what is foretold has to be what happens, to the last resource."""

IN_TURN = (START, STOP, MIGRATE_TO, MIGRATE_FROM)

SIZES = "sizes"
TWICE = "active twice"
NO_DEVICE = "no fence device"
CHAIN = "chain of colocations"
HELD = "held by order"
PARTED = "kept apart, and together before"


class Compared(Record):
    """One CIB: what was foretold, what happened, and where these differ."""

    seed: int
    snapshot: ClusterSnapshot
    found: scheduler_model.Expectation
    fenced: tuple[str, ...]
    steps: tuple[Step, ...]
    differences: tuple[tuple[str, tuple[str, ...], tuple[str, ...]], ...]
    """Resource, where it is active afterwards, and where it was foretold to be."""


def compared(scheduler: pacemaker.Scheduler, seed: int) -> Compared:
    text = drawn(seed).text
    said = scheduler.simulate(text)
    shown = crm_mon.parse_part(said, "cluster_status", is_quorate=False)
    snapshot = gather.build_snapshot(facts_from_files(cib=text), cib.parse_tree(text), shown, source="drawn", at=None)
    found = scheduler_model.foresee(snapshot)
    fenced = tuple(sorted(crm_simulate.parse(said).fenced))
    after = crm_mon.parse_part(said, "revised_cluster_status", is_quorate=False)
    active: dict[str, set[str]] = {}
    for resource in after.resources:
        active.setdefault(resource.name.partition(":")[0], set()).update(resource.nodes)
    differences = []
    for name, foretold in found.places.items():
        # A node that was fenced runs nothing, whatever was unmanaged there.
        is_there = active.get(name, set()) - set(fenced)
        was_foretold = set(foretold) - set(found.fenced)
        if is_there != was_foretold:
            differences.append((name, tuple(sorted(is_there)), tuple(sorted(was_foretold))))
    return Compared(
        seed=seed, snapshot=snapshot, found=found, fenced=fenced, steps=steps_of(said), differences=tuple(differences)
    )


def steps_of(said: str) -> tuple[Step, ...]:
    """Return the steps of a transition in the order in which the simulation executed them."""
    found = []
    for each in ElementTree.fromstring(said).find("transition"):
        if each.tag == "fencing_action":
            found.append(Step(act=FENCE, node=each.get("target")))
        elif each.tag == "rsc_action" and each.get("op") in IN_TURN and each.get("node"):
            name = each.get("resource").partition(":")[0]
            found.append(Step(act=each.get("op"), node=each.get("node"), resource=name))
    return tuple(found)


def check_safety(case: Compared) -> None:
    """Raise AssertionError where the two differ in what protects data, or where either of them is unsafe."""
    snapshot = case.snapshot
    found = case.found
    assert case.fenced == found.fenced
    scheduler_model.check_invariants(snapshot, found)
    transition_safety.check(snapshot, transition_safety.steps_of(snapshot, found))
    # What is active twice before is a fault that the transition mends; the walk would take it for one of its steps.
    doubled = {each.name for each in snapshot.resources if len(each.nodes) > 1 and not each.is_clone}
    transition_safety.check(snapshot, [step for step in case.steps if step.resource not in doubled])


def reason_of(case: Compared) -> str | None:
    """Return why what happened is not what was foretold; None where nothing is known that explains it."""
    snapshot = case.snapshot
    pairings = snapshot.pairings
    followed = {each.with_resource for each in pairings}
    if snapshot.properties["placement-strategy"] != "default" and any(each.utilization for each in snapshot.resources):
        # Whoever is placed first takes the room, and the turn depends on scores at second hand.
        return SIZES
    if any(len(each.nodes) > 1 and not each.is_clone for each in snapshot.resources):
        return TWICE
    if snapshot.is_fencing_on and not any(each.kind == FENCING for each in snapshot.resources):
        return NO_DEVICE
    if any(each.is_clone for each in snapshot.resources) and case.found.stuck:
        # Symmetrical orders hold back stops below what cannot stop; orders are not foretold.
        return HELD
    if any(abs(each.score) < INFINITY for each in pairings) and any(each.resource in followed for each in pairings):
        return CHAIN
    places = {each.name: {*each.nodes} for each in snapshot.resources}
    if any(each.score < 0 and places[each.resource] & places[each.with_resource] for each in pairings):
        # Pacemaker 3 may send the one away that the other avoids.
        return PARTED
    return None


ON_TRIXIE = pytest.param("trixie", marks=pytest.mark.slow(rare="the same CIBs for Pacemaker 3, from a second image"))


@pytest.fixture(scope="module", params=["bookworm", ON_TRIXIE])
def suite(request) -> str:
    return request.param


@pytest.fixture(scope="module")
def scheduler(suite, tmp_path_factory) -> pacemaker.Scheduler:
    return pacemaker.scheduler(suite, tmp_path_factory.mktemp("drafts"))


@settings(max_examples=SOME, deadline=None, derandomize=True, phases=(Phase.generate,))
@given(seed=st.integers(10_000, 2**32))
def test_what_is_foretold_is_what_happens(scheduler, seed):
    case = compared(scheduler, seed)
    check_safety(case)
    assert not case.differences or reason_of(case), case.differences


@pytest.mark.soak
def test_two_thousand_times(suite, scheduler, build):
    counted: Counter[str] = Counter()
    unexplained = []
    with ThreadPoolExecutor(2) as threads:
        for case in threads.map(lambda seed: compared(scheduler, seed), range(ALL)):
            check_safety(case)
            reason = "the same" if not case.differences else reason_of(case) or "unexplained"
            counted[reason] += 1
            if reason == "unexplained":
                unexplained.append((case.seed, case.differences))
    (build / f"scheduler-model-{suite}.txt").write_text(
        "".join(f"{many:5} {why}\n" for why, many in counted.most_common())
    )
    assert unexplained == []
    assert counted["the same"] >= ALL * AT_LEAST_SAME
