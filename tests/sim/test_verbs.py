"""Each verb that changes something, with faults at chosen steps."""

from __future__ import annotations

import pytest

from tests.sim import driver
from tests.sim.plugin import judge
from tests.sim.verbs import find_cases


@pytest.mark.parametrize("case", find_cases(), ids=str)
def test_chosen_crash_points(case):
    judge(*driver.try_points(case, driver.choose_points(case)))
