"""A command returns without crm_resource --wait only when the real scheduler has nothing left to do."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker import crmadmin
from tests.sim.test_unfinished_work import stopped_guest


@pytest.mark.parametrize("pause_s", [0.0, 5.0], ids=["idle before its transition", "idle after it"])
def test_an_idle_controller_is_believed_only_with_the_scheduler(monkeypatch, pause_s):
    world = stopped_guest()
    steps = []
    monkeypatch.setattr(crmadmin, "wait_until_idle", lambda host, timeout: host.sleep(pause_s) or True)
    world.on_step = lambda _process, name: steps.append(name)
    assert "db1: running on" in world.kvmha("n1", "guest start db1", rc=0).out
    assert any(step.startswith("crm_resource --wait") for step in steps) == (not pause_s)
    world.kvmha("n1", "guest stop db1", rc=0)
    assert not pause_s or not any(step.startswith("crm_resource --wait") for step in steps)
