"""What counts as the proof of a fencing level."""

from __future__ import annotations

import pytest

from kvmha.policy.cluster.cluster_snapshot import NodeFenceDevice
from kvmha.policy.fencing import fencing_levels, level_proofs, level_tests
from kvmha.policy.fencing.fencing_proof import FencePath, power_cycle_trial
from kvmha.policy.fencing.level_proofs import FAILED, PROVEN, UNFINISHED, UNTESTED
from kvmha.policy.fencing.level_tests import LevelTest

AGENTS = {
    "bmc": "fence_redfish",
    "a": "fence_apc_snmp",
    "b": "fence_apc_snmp",
    "kdump": "fence_kdump",
    "scsi": "fence_scsi",
    "watchdog": "fence_watchdog",
}
PATHS = {name: FencePath(device=name, target="n2", node="n1", options="now") for name in AGENTS}


def judge(layout, *tests, cycled=(), fenced_at=None):
    """Return the state of each level; ``layout`` has the levels apart by blanks, and their devices by commas."""
    levels = fencing_levels.group_levels(
        NodeFenceDevice(name=name, agent=AGENTS[name], level=number)
        for number, names in enumerate(layout.split(), 1)
        for name in names.split(",")
    )
    trials = [power_cycle_trial(PATHS[name], at=at) for name, at in cycled]
    proofs = level_proofs.judge_levels("n2", levels, list(PATHS.values()), trials, tests, fenced_at=fenced_at)
    return {proof.level: proof.state for proof in proofs}


def make_test(names, result=level_tests.PASSED, options="now"):
    words = dict.fromkeys(names.split(","), options)
    return LevelTest(target="n2", tester="n1", options=words, at=100, ended_at=160, result=result)


def test_a_test_counts_for_its_own_level_and_options_only():
    assert judge("bmc a,b", make_test("bmc")) == {1: PROVEN, 2: UNTESTED}
    assert judge("bmc a,b", make_test("a,b")) == {1: UNTESTED, 2: PROVEN}
    assert judge("a,b", make_test("a,b", options="before")) == {1: UNTESTED}
    assert judge("a,b", make_test("a")) == {1: UNTESTED}


def test_one_of_two_outlets_that_have_passed_together_is_not_proven():
    assert judge("a", make_test("a,b"), cycled=[("a", 160), ("b", 160)]) == {1: UNTESTED}


@pytest.mark.parametrize(
    ("layout", "expected"),
    [
        ("bmc", {1: PROVEN}),
        ("scsi", {1: PROVEN}),
        ("a", {1: UNTESTED}),
        ("watchdog", {1: UNTESTED}),
        ("bmc a", {1: UNTESTED, 2: UNTESTED}),
        ("kdump bmc", {2: UNTESTED}),
        ("bmc scsi", {1: UNTESTED}),
    ],
)
def test_a_real_fencing_counts_only_where_it_shows_what_has_stopped_the_node(layout, expected):
    assert judge(layout, fenced_at=500) == expected


def test_a_failure_outlasts_new_options_a_new_device_and_a_real_fencing():
    failed = make_test("bmc", level_tests.FAILED, options="before")
    assert judge("bmc", failed, fenced_at=500, cycled=[("bmc", 50)]) == {1: FAILED}
    assert judge("a,b", make_test("a", level_tests.FAILED)) == {1: FAILED}
    assert judge("a", failed) == {1: UNTESTED}


def test_a_test_that_has_not_ended_puts_an_earlier_pass_in_doubt():
    assert judge("a", make_test("a"), make_test("a", level_tests.BEGUN)) == {1: UNFINISHED}


def test_the_power_cycle_of_an_earlier_version_counts_for_the_level_that_it_switched():
    assert judge("bmc a,b", cycled=[("bmc", 50)], fenced_at=50) == {1: PROVEN, 2: UNTESTED}
    assert judge("a,b", cycled=[("a", 50), ("b", 70)]) == {1: UNTESTED}
    assert judge("a,b", make_test("a,b", level_tests.FAILED), cycled=[("a", 900), ("b", 900)]) == {1: PROVEN}
