"""The crash points that test_verbs.py does not choose: many more with --all, and the rest in the soak."""

from __future__ import annotations

import pytest

from tests.sim import driver
from tests.sim.plugin import judge
from tests.sim.verbs import find_cases

pytestmark = [
    pytest.mark.slow(rare="the points that the seed does not choose"),
    pytest.mark.timeout(3600),
    pytest.mark.covers("kvmha/policy/", "tests/sim/tools/"),
]


def try_next_points(case, tried_count, count):
    tried = set(driver.choose_points(case, tried_count))
    judge(driver.try_points(case, [point for point in driver.choose_points(case, count) if point not in tried]))


@pytest.mark.parametrize("case", find_cases(), ids=str)
def test_more_crash_points(case):
    try_next_points(case, driver.FEW_POINTS, 3 * case.points)


@pytest.mark.soak
@pytest.mark.parametrize("case", find_cases(), ids=str)
def test_all_other_crash_points(case):
    try_next_points(case, 3 * case.points, driver.MOST_POINTS)
