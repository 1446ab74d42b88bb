"""A monitor that has once reported a reduced service runs again after maintenance."""

from __future__ import annotations

import pytest

from tests.sim import clusters, invariants
from tests.sim.tools import timers

MAINTENANCES = {
    "node": ("crm_attribute", "--type", "nodes", "--node", "n2", "--name", "maintenance", "--update"),
    "cluster": ("crm_attribute", "--type", "crm_config", "--name", "maintenance-mode", "--update"),
}


def run(world, *argv):
    done = world.run("n1", *argv)
    assert done.rc == 0, done.err
    world.settle()


@pytest.mark.parametrize("scope", MAINTENANCES)
@pytest.mark.parametrize("is_watched_meanwhile", [False, True])
def test_a_guest_that_crashes_after_maintenance_is_restarted(scope, is_watched_meanwhile):
    world = clusters.three_nodes()
    run(world, "kvmha", "guest", "pause", "db1")
    run(world, "kvmha", "guest", "resume", "db1")
    run(world, *MAINTENANCES[scope], "true")
    if is_watched_meanwhile:
        timers.wait_for_watch(world)
    run(world, *MAINTENANCES[scope], "false")
    timers.wait_for_watch(world)
    invariants.excuse(world, world.nodes["n2"])
    next(each for each in invariants.find_qemus(world) if each.name == "db1").process.end()
    world.sleep(60.0)
    assert "db1" in invariants.find_places(world), world.story()


def test_the_remark_of_a_monitor_that_runs_is_kept():
    world = clusters.three_nodes()
    run(world, "kvmha", "guest", "pause", "db1")
    (partition,) = invariants.find_partitions(world)
    call = "//lrm_rsc_op[@rc-code='190']/@call-id"
    # After the refresh, the remark is the monitor's first result.
    for argv in (("true",), ("crm_resource", "--refresh", "--resource", "db1")):
        run(world, *argv)
        before = partition.cib.root.xpath(call)
        timers.wait_for_watch(world)
        assert partition.cib.root.xpath(call) == before != []
