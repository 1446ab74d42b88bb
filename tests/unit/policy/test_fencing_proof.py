"""Fencing is proven path by path, and only for a while."""

from __future__ import annotations

import itertools

import pytest

from kvmha.policy.fencing import fencing_proof
from kvmha.policy.fencing.fencing_proof import FAILED, FRESH_S, OFF, ON, FencePath, FenceTrial
from kvmha.store.attributes import FENCE_TRIALS
from tests import policy_invariants

NOW = 1_800_000_000.0
FIRST = FencePath(device="fence-n1", target="n1", node="n2")
SECOND = FencePath(device="fence-n2", target="n2", node="n1")


def trial(path: FencePath = FIRST, *, age: float = 60.0, state: str = ON, seconds=(0.1,), message="") -> FenceTrial:
    return FenceTrial(
        device=path.device, target=path.target, node=path.node, at=NOW - age, state=state, seconds=seconds,
        said=message,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("trials", "proven"),
    [
        pytest.param([], False, id="never-tried"),
        pytest.param([trial()], True, id="tried-now"),
        pytest.param([trial(state=OFF)], True, id="a-target-without-power-can-be-fenced-too"),
        pytest.param([trial(age=FRESH_S + 1)], False, id="too-long-ago"),
        pytest.param([trial(age=-3600)], False, id="from-the-future"),
        pytest.param([trial(age=-5)], True, id="by-a-clock-that-is-seconds-ahead"),
        pytest.param([trial(state=FAILED)], False, id="failed"),
        pytest.param([trial(age=500), trial(state=FAILED)], False, id="failed-after-it-had-worked"),
        pytest.param([trial(age=500, state=FAILED), trial()], True, id="works-again"),
        pytest.param([trial(SECOND)], False, id="another-path-proves-nothing"),
        pytest.param([trial().replace(options="a1")], False, id="the-device-was-changed"),
        pytest.param([trial(age=500), trial().replace(options="a1")], False, id="and-was-tried-when-it-was-another"),
    ],
)
def test_the_last_trial_of_a_path_counts_while_it_is_fresh(trials, proven):
    (judged,) = fencing_proof.judge_paths([FIRST], trials, now=NOW)
    assert judged.is_proven is proven


def test_nothing_is_said_to_be_proven_that_is_not():
    kinds = [trial(path, age=age, state=state)
             for path in (FIRST, SECOND) for age in (0, 1000, FRESH_S + 5) for state in (ON, FAILED)]  # fmt: skip
    for size in range(4):
        for chosen in itertools.permutations(kinds, size):
            judged = fencing_proof.judge_paths([FIRST, SECOND], chosen, now=NOW)
            policy_invariants.check_fencing_proof(judged, now=NOW)
            is_proven, _ = fencing_proof.summarize_proofs(judged, now=NOW)
            assert (is_proven is True) == all(each.is_proven for each in judged)


def test_what_is_written_is_read_back():
    made = (trial(seconds=(0.1, 0.25)), trial(SECOND, state=FAILED, seconds=(), message='says "no", and more'))
    text = fencing_proof.format_trials(made[:1])
    assert fencing_proof.parse_trials("n2", text) == made[:1]
    attributes = {
        "n2": {FENCE_TRIALS.place: text},
        "n1": {FENCE_TRIALS.place: fencing_proof.format_trials(made[1:])},
    }
    assert set(fencing_proof.parse_node_trials(attributes)) == set(made)


@pytest.mark.parametrize("text", ["", "on", "[]", "{}", '{"a": 1}', "[1]", '[["d","n1",5,"maybe",[],""]]', "[[1,2]]"])
def test_what_is_no_proof_proves_nothing(text):
    assert fencing_proof.parse_trials("n1", text) == ()


def test_times_of_earlier_days_are_kept_and_paths_that_are_gone_are_not():
    before = [trial(age=FRESH_S, seconds=(0.1,) * 8), trial(SECOND)]
    (found,) = fencing_proof.merge_trials(before, [trial(seconds=(0.5, 0.6))], [FIRST])
    assert (found.at, found.seconds) == (NOW - 60, (*(0.1,) * 7, 0.5, 0.6))


@pytest.mark.parametrize(("percent", "want"), [(0, 1.0), (50, 5.0), (90, 9.0), (91, 10.0), (100, 10.0)])
def test_percentiles_are_times_that_were_measured(percent, want):
    assert fencing_proof.percentile([float(n) for n in range(10, 0, -1)], percent) == want
    assert fencing_proof.percentile([], percent) == 0.0


def test_what_another_device_took_or_switched_says_nothing_of_this_one():
    path = FIRST.replace(options="b2")
    before = trial().replace(options="a1", cycled_at=5.0)
    (found,) = fencing_proof.merge_trials([before], [trial(age=0, seconds=(0.3,)).replace(options="b2")], [path])
    assert (found.seconds, found.cycled_at) == ((0.3,), 0.0)
    assert fencing_proof.parse_trials("n2", fencing_proof.format_trials([found])) == (found,)
    assert fencing_proof.merge_trials([before], [], [path]) == (before,), "that it was tried is still known"


def test_a_power_cycle_is_remembered_through_the_trials_of_every_day():
    cycled = fencing_proof.power_cycle_trial(FIRST, at=NOW - 5000)
    (kept,) = fencing_proof.merge_trials(
        [trial(age=9000).replace(start_s=0.2), cycled], [trial(age=60, seconds=(0.3,))], [FIRST]
    )
    assert (kept.cycled_at, kept.at, kept.seconds, kept.start_s) == (NOW - 5000, NOW - 60, (0.1, 0.3), 0.2)
    assert fencing_proof.parse_trials("n2", fencing_proof.format_trials([kept])) == (
        kept.replace(cycled_at=float(int(NOW - 5000))),
    )
    (older,) = fencing_proof.parse_trials("n2", '[["f","n1",5,"on",[0.1],""]]')
    assert older.cycled_at == 0.0, "what an older version has written is still read"


@pytest.mark.parametrize(
    ("age_s", "span"), [(-5, "minute"), (60, "minute"), (61, "2 minutes"), (720, "12 minutes"), (7201, "3 hours")]
)
def test_the_summary_names_a_span_that_holds_the_oldest_trial(age_s, span):
    path = fencing_proof.FencePath(device="f1", target="n1", node="n2")
    judged = fencing_proof.judge_paths([path], [fencing_proof.power_cycle_trial(path, at=9000.0)], now=9000.0 + age_s)
    assert fencing_proof.summarize_proofs(judged, now=9000.0 + age_s) == (True, f"1 path answered in the last {span}")
