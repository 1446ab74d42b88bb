"""Random walks with fixed seeds; ./dev soak tries new ones, and ./dev test --seed N repeats one."""

from __future__ import annotations

from tests.sim.plugin import judge
from tests.sim.walk import Walk

SEEDS = range(1, 21)


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        chosen = metafunc.config.getoption("--seed")
        metafunc.parametrize("seed", SEEDS if chosen is None else [chosen])


def test_walk(seed):
    walk = Walk(seed)
    violation = walk.run()
    known = violation and walk.find_known(violation)
    judge([known] if known else [], [walk.story(violation)] if violation and not known else [])
