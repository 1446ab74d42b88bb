"""What kvmha cluster apply, cluster setup and node add promise beside the invariants."""

from __future__ import annotations

from tests.sim import faults, invariants
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.tools.corosync import Corosync
from tests.sim.verbs import cluster
from tests.sim.verbs.cluster import DESCRIPTION


def test_a_changed_fence_device_is_tried_first_and_a_guest_is_stopped_before_it_is_removed():
    world = cluster.changed_description()
    world.guests.allow("db1", STOP)
    with held(world, cluster.APPLY, "crm_resource --wait") as apply:
        root = invariants.find_partitions(world)[0].cib.root
        assert root.xpath("//primitive[.//nvpair[@name='cipher']]/@id") == ["fence-n1-kvmha-trial"]
        apply.command.end()
    world.kvmha("n1", cluster.APPLY, rc=0)
    root = invariants.find_partitions(world)[0].cib.root
    assert root.xpath("//primitive[.//nvpair[@name='cipher']]/@id") == ["fence-n1"]
    assert list(invariants.find_places(world)) == ["web1"]


def test_fence_devices_that_were_made_just_before_a_kill_are_given_the_time_to_start():
    world = cluster.bare_hosts()
    with held(world, f"cluster setup {DESCRIPTION}", "cibadmin --patch", "crm_resource --wait") as setup:
        setup.command.end()
        world.kvmha("n1", f"cluster apply {DESCRIPTION}", rc=0)
    assert cluster.is_set_up(world)


def test_node_add_waits_until_the_pacemaker_of_the_new_node_has_joined():
    """Before, the cluster starts nothing, so that no fence device would pass its trial."""
    world = cluster.third_host()
    world.kvmha("n1", f"node add n3 {DESCRIPTION}", rc=0)
    assert cluster.is_set_up(world)


def test_a_node_that_loses_its_quorum_takes_no_further_step():
    """Its configuration would be the newest when it returns, and replace that of the others."""
    world = cluster.changed_description()
    with held(world, cluster.APPLY, "cibadmin --patch", "crm_resource --wait") as apply:
        faults.inject(world, faults.CUT, world.nodes["n1"], apply.command)
        world.wait_until(lambda: not world.nodes["n1"].part(Corosync).is_quorate, 60)
    assert apply.done.rc == 1
    assert "quorum was lost" in apply.done.err
    faults.end_all(world)
    assert invariants.find_places(world)["db1"] == "n2"
