"""The played systemd prints what the real one does, which tests/lab/test_played_systemd.py shows."""

from __future__ import annotations

import pytest

from tests.sim.contract import systemd_calls
from tests.sim.world import World


@pytest.mark.parametrize("name", systemd_calls.CALLS)
def test_the_played_systemd(name):
    world = World()
    world.add_node("n1").power_on()
    world.settle()
    printed, expected = systemd_calls.run_script(name, lambda *argv: world.run("n1", *argv).out)
    assert printed == expected
