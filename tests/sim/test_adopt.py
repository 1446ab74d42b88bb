"""After a kill, an adoption can be taken in the other direction too."""

from __future__ import annotations

import dataclasses

import pytest

from tests.sim import driver
from tests.sim.faults import KILL
from tests.sim.plugin import judge
from tests.sim.verbs.adopt import BACK, FORTH


@pytest.mark.parametrize(("first", "other"), [(FORTH, BACK), (BACK, FORTH)], ids=["forth", "back"])
def test_killed_and_turned_round(first, other):
    def again(world, _done):
        return world.kvmha("n1", other.line)

    # As it is done before it is typed, it takes the points of the first.
    turned = dataclasses.replace(first, again=again, is_done=other.is_done, then=other.then)
    steps = driver.find_steps(first)
    changes = [number for number, step in steps.items() if "--patch" in step.name or "--refresh" in step.name]
    points = [driver.Point(number + 1, steps[number + 1], KILL, first.node) for number in changes]
    assert len(points) == 4
    judge(*driver.try_points(turned, points))
