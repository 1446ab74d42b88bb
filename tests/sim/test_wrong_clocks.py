"""A clock that is minutes, days or years wrong, either way, decides nothing that matters."""

from __future__ import annotations

import pytest

from tests.sim import clocks, clusters, invariants, pair
from tests.sim.guests import END, REWIND, STOP
from tests.sim.test_old_host_first import FIELDS, boot, lose
from tests.sim.tools import timers
from tests.sim.tools.pacemaker import Pacemaker


def for_each_error(quick):
    """Run a story with each wrong clock; with all but one of them it is slow."""
    slow = pytest.mark.slow(rare="the same story with another wrong clock")
    cases = [pytest.param(by, id=name, marks=() if name == quick else slow) for name, by in clocks.ERRORS_S.items()]
    return pytest.mark.parametrize("ahead_s", cases)


# --------------------------------------------------------------- configurations


@clusters.stored
def n1_went_on_alone():
    world = pair.pair()
    lose(world, "n2")
    world.sleep(60)
    timers.wait_for_watch(world)
    world.kvmha("n1", "guest set web1 priority=3", rc=0)
    lose(world, "n1")
    world.sleep(120)
    return world


def accept_loss(world, node, dead):
    # Each boot is still judged.
    if invariants.check_disks in world.watchers:
        world.watchers.remove(invariants.check_disks)
    world.guests.allow("web1", REWIND, END)
    boot(world, node)
    world.kvmha(node, f"cluster start --without {dead} --accept-loss", rc=0)


def list_configured(world, node):
    return world.nodes[node].part(Pacemaker).partition.cib.root.xpath("//primitive[@type='VirtualDomain']/@id")


def check_that_n1_joins_n2(world):
    world.kvmha("n2", f"guest create shop {FIELDS} image={pair.IMAGE}", rc=0)
    guests = set(invariants.find_qemus(world))
    boot(world, "n1")
    world.sleep(60)
    assert "shop" in list_configured(world, "n1")
    assert set(invariants.find_qemus(world)) == guests


@for_each_error(quick="")
@pytest.mark.lasting_fault
def test_an_accepted_loss_wins_also_if_both_hosts_boot_together(ahead_s):
    world = n1_went_on_alone()
    clocks.set_wrong(world, "n2", ahead_s)
    accept_loss(world, "n2", "n1")
    clocks.correct_all(world)
    world.kvmha("n2", f"guest create shop {FIELDS} image={pair.IMAGE}", rc=0)
    lose(world, "n2")
    boot(world, "n1", "n2")
    assert "shop" in list_configured(world, "n1")


@for_each_error(quick="years behind")
@pytest.mark.lasting_fault
def test_the_host_that_runs_alone_wins_over_one_that_boots(ahead_s):
    """Both have accepted a loss, and n1 has done so first."""
    world = pair.pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "cluster shutdown --confirm demo", rc=0)
    world.settle()
    world.guests.orders.clear()
    world.nodes["n2"].is_broken = True
    accept_loss(world, "n1", "n2")
    lose(world, "n1")
    clocks.set_wrong(world, "n2", ahead_s)
    accept_loss(world, "n2", "n1")
    clocks.correct_all(world)
    check_that_n1_joins_n2(world)
