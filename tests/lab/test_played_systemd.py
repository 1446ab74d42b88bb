"""The real systemd prints what the simulation's is held to."""

from __future__ import annotations

import pytest

from tests.sim.contract import systemd_calls

pytestmark = pytest.mark.covers("tests/sim/tools/")


@pytest.mark.parametrize("name", systemd_calls.CALLS)
def test_the_real_systemd(lab, name):
    printed, expected = systemd_calls.run_script(name, lambda *argv: lab.run("n1", *argv, timeout=120).out)
    assert printed == expected
