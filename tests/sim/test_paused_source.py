"""The target of a migration is lost in the hand-over: the guest stays paused on its source until the watch has run."""

from __future__ import annotations

import pytest

from tests.sim import clusters, driver, faults, invariants
from tests.sim.guests import END
from tests.sim.tools import timers

MOVE = "<rsc_location id='cli-prefer-db1' rsc='db1' node='n3' score='INFINITY'/>"

FINISH = "migrate db1: finish"

ORDERS = {
    "by Pacemaker": ("n2", "cibadmin", "--create", "--scope", "constraints", "--xml-text", MOVE),
    "by a command that is lost too": ("n3", "kvmha", "migrate", "db1", "n3"),
    "by a command that waits": ("n1", "kvmha", "migrate", "db1", "n3"),
}


def lose_target(order, *, is_resumed=False):
    """Return the world after the target's fencing, and the command that has ordered the migration.

    With ``is_resumed`` the call to the target fails at once. libvirt then resumes the guest, and the agent pauses it.
    """
    world = timers.stop(clusters.three_nodes())
    world.guests.allow("db1", END)
    world.events.clear()

    def on_step(_process, name):
        if ("suspend" if is_resumed else FINISH) in name:
            world.on_step = None
            faults.inject(world, faults.CUT, world.nodes["n3"], None)
        return is_resumed and FINISH in name

    world.on_step, command = on_step, world.start(*ORDERS[order])
    assert world.wait_until(lambda: "fences n3" in world.story(), 600.0)
    world.sleep(15.0)
    assert "db1 is paused" in invariants.find_leftovers(world), world.story()
    return world, command


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("is_resumed", [False, True], ids=["left paused", "paused again"])
def test_the_watch_has_the_guest_restarted_once(order, is_resumed):
    world, command = lose_target(order, is_resumed=is_resumed)
    world.events.clear()
    assert "db1: paused since its migration failed" in world.kvmha("n2", "cluster watch", rc=0).out
    done = driver.finish(world, command)
    assert order != "by a command that waits" or "db1: restarted on n2, its memory is lost" in done.out + done.err
    world.settle()
    invariants.check_guests_run(world)
    assert world.story(100).count("db1: boots") == 1, world.story(100)
    assert "db1: paused" not in world.kvmha("n2", "cluster watch", rc=0).out


@pytest.mark.lasting_fault("another node has a copy")
def test_but_not_while_another_node_has_a_copy(mocker):
    world, _command = lose_target("by Pacemaker")
    mocker.patch("kvmha.features.reconcile.paused_sources.has_copy_on", return_value=True)
    timers.resume(world)
    timers.wait_for_watch(world)
    assert "db1 is paused" in invariants.find_leftovers(world)
