"""Each verb on a node whose peers run the last release: it does all its work, or refuses and changes nothing."""

from __future__ import annotations

import contextlib

import pytest

from tests.sim import driver, invariants, last_release
from tests.sim.verbs import find_cases

pytestmark = [
    pytest.mark.covers("kvmha/nodes/"),
    pytest.mark.slow(rare="test_mixed_releases.py has the promised verbs"),
]


@pytest.mark.parametrize("case", [case for case in find_cases() if case.is_done], ids=str)
def test_a_verb_works_or_says_which_node_to_upgrade(case):
    with contextlib.closing(case.world()) as world:
        last_release.install(world, *(name for name in world.nodes if name != case.node))
        before = invariants.describe_state(world)
        done = driver.finish(world, driver.start(world, case))
        if done.rc:
            assert "has an older kvmha (upgrade " in done.out + done.err, world.story()
            invariants.check_unchanged(before, invariants.describe_state(world), has_lost_node=False)
        else:
            world.settle()
            assert case.is_done(world), world.story()
