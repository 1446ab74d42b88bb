"""Each verb that changes something, with each fault at its steps."""

from __future__ import annotations

import pytest

from tests.sim import driver
from tests.sim.plugin import judge
from tests.sim.verbs import find_cases

CASES = find_cases()


@pytest.mark.parametrize("case", CASES, ids=str)
def test_chosen_crash_points(case):
    judge(*driver.try_points(case, driver.choose_points(case)))


@pytest.mark.slow(rare="the points that the default run does not choose")
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("case", CASES, ids=str)
def test_all_crash_points(case):
    met, stories = driver.try_points(case, driver.find_points(case))
    mended = [known.what for known in case.known if known not in met]
    judge(met, stories + [f"no longer happens, so remove it from the case: {what}" for what in mended])
