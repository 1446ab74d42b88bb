"""The verbs on the pair while n2 is off, and the timer by which it catches up."""

from __future__ import annotations

from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.tools import timers
from tests.sim.verbs.pair import read_disks
from tests.sim.week import FIELDS, bring_back, catch_up, has_caught_up, without_n2

LAST_NODE = "^(power cut|links cut) of n1 "
"""Without its power n1 waits for n2, until kvmha cluster start --without."""


def has_disks(guest, **sizes):
    def is_done(world):
        qemus = (each for each in invariants.find_qemus(world) if each.name == guest)
        seen = {target: disk.image.size >> 20 for each in qemus for target, disk in each.disks.items()}
        return seen == sizes and not any(disk.work for disk in read_disks(world).values())

    return is_done


def return_and_catch_up(world):
    bring_back(world, "n2")
    catch_up(world)


@clusters.stored
def returned():
    """n2 is back, and has missed a new disk and the growth of another."""
    world = without_n2()
    world.kvmha("n1", "disk add web1 12M", rc=0)
    world.kvmha("n1", "disk grow web1 vda 24M", rc=0)
    timers.stop(world)
    bring_back(world, "n2")
    return world


def _case(line, is_done, **more):
    spared = f"{LAST_NODE}|^power cut of n2 "
    return Case(line, is_done, without_n2, name="n2 is off", then=return_and_catch_up, spared=spared, points=2, **more)


CASES = [
    _case(f"guest create db1 {FIELDS}", has_disks("db1", vda=8)),
    _case("disk add web1 12M", has_disks("web1", vda=16, vdb=8, vdc=12), last_words="vdc added"),
    _case("disk grow web1 vda 24M", has_disks("web1", vda=24, vdb=8)),
    # Until the copy has ended, the data are on n1 only.
    Case("cluster watch", has_caught_up, returned, node="n2", name="n2 is back", spared="^power cut of n1 |^links cut ",
         points=3),
]  # fmt: skip
