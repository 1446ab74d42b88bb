"""Each verb that changes something, without a fault and with faults at chosen steps."""

from __future__ import annotations

import pytest

from tests.sim import driver
from tests.sim.plugin import judge
from tests.sim.verbs import find_cases


@pytest.mark.parametrize("case", find_cases(), ids=str)
def test_without_a_fault(case):
    assert driver.find_steps(case)


@pytest.mark.parametrize("case", find_cases(), ids=str)
def test_chosen_crash_points(case, pytestconfig):
    count = pytestconfig.getoption("--points") or driver.FEW_POINTS
    judge(*driver.try_points(case, driver.choose_points(case, count)))
