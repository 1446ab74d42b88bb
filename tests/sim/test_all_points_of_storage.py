"""Each fault at each step of the verbs on disks, backups and the pair with DRBD."""

from __future__ import annotations

import pytest

from tests.sim import driver
from tests.sim.plugin import judge
from tests.sim.verbs import STORAGE, find_cases

pytestmark = [pytest.mark.slow(rare="the points that the default run does not choose"), pytest.mark.timeout(3600)]


@pytest.mark.parametrize("case", find_cases(lambda module: module in STORAGE), ids=str)
def test_all_crash_points(case):
    judge(*driver.try_points(case, driver.choose_points(case, driver.MOST_POINTS)))
