"""Each verb that changes something, without a fault and with faults at chosen steps."""

from __future__ import annotations

import pytest

from kvmha.store.files import TASKS
from tests.sim import driver
from tests.sim.plugin import judge
from tests.sim.test_every_verb import WITHOUT_FRAME, begins, list_all_verbs
from tests.sim.verbs import find_cases


def mark_first_cases(cases):
    """Return the cases as parameters, of which the first of each verb is quick."""
    first = {next((case for case in cases if begins(case.line, verb)), None) for verb in list_all_verbs()}
    return [pytest.param(case, marks=pytest.mark.quick if case in first else ()) for case in cases]


@pytest.mark.parametrize("case", mark_first_cases(find_cases()), ids=str)
def test_without_a_fault(case):
    steps = driver.find_steps(case).values()
    assert steps
    has_task = any(step.is_own and step.name.startswith(f"write {TASKS.path}/") for step in steps)
    assert has_task or any(begins(case.line, words) for words in WITHOUT_FRAME), "it passes no frame"


@pytest.mark.parametrize("case", find_cases(), ids=str)
def test_chosen_crash_points(case, pytestconfig):
    count = pytestconfig.getoption("--points") or driver.FEW_POINTS
    judge(driver.try_points(case, driver.choose_points(case, count)))
