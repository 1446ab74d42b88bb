"""All pairs of verbs on one guest: the second is refused, or all invariants hold."""

from __future__ import annotations

import functools
import json
import random

import pytest

from tests.seed import SEED
from tests.sim import clusters, driver, invariants, meetings
from tests.sim.driver import Case
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.plugin import judge

pytestmark = pytest.mark.covers("kvmha/actions/command_frame/", "kvmha/policy/", "tests/sim/tools/")

NODES = ("n2", "n3")
"""The first command is typed on the first one, which is that of db1."""


@clusters.stored
def running_guest():
    """Return the three nodes, where db1 has a disk in a pool, an earlier definition, a backup and a snapshot."""
    world = clusters.empty_nodes()
    invariants.watch(world)
    clusters.add_guest(world, "n2", "db1", "qcow2", "qcow2", fields="prefers=n2")
    files = world.nodes["n2"].files
    for name, memory in (("first", "768"), ("second", "512")):
        text = files.read("/root/db1.xml").decode().replace(">1024<", f">{memory}<")
        files.put(f"{clusters.SHARED}/{name}.xml", text)
    for line in (f"guest edit db1 {clusters.SHARED}/first.xml", "backup run db1", "snapshot create db1"):
        invariants.write_records(world, 4)
        world.kvmha("n2", line, rc=0)
        world.settle()
    invariants.write_records(world, 8)
    return world


@clusters.stored
def stopped_guest():
    world = running_guest()
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    world.settle()
    return world


ALWAYS = {
    # The simulation would take a new vdb for the removed one.
    "disk add db1 16M pool=one bus=scsi": (),
    "disk grow db1 vda 32M": (),
    "disk move db1 vda one --override": (),
    "disk remove db1 vdb": (DROP,),
    "guest set db1 priority=5": (),
    f"guest edit db1 {clusters.SHARED}/second.xml": (DROP,),
    "guest undo db1 --revision 1": (DROP,),
    "guest clone db1 db2": (),
    "guest remove db1 --confirm db1": (STOP,),
    "backup run db1": (),
    "snapshot create db1": (),
    "snapshot remove db1 ID": (),
    "snapshot restore db1 --confirm db1": (END, REWIND),
}
"""Commands, each with what it may do to the guest."""

RUNNING = {
    "guest stop db1": (STOP,),
    "guest restart db1": (END,),
    "guest pause db1": (STOP,),
    "migrate db1 n3": (),
    "drain n2": (),
}

STOPPED = {"guest start db1": (), "guest rename db1 db3": (), "backup restore db1 --confirm db1": (REWIND,)}

LEAVES = ("standby of n2", "db1 is paused")


@functools.cache
def find_snapshot():
    return json.loads(running_guest().kvmha("n2", "snapshot list db1 --json", rc=0).out)[0]["id"]


def make_cases(lines, world, name):
    return [Case(line, None, world, NODES[0], name, find_snapshot, {"db1": lines[line]}, LEAVES) for line in lines]


CASES = {
    running_guest: make_cases(ALWAYS | RUNNING, running_guest, "running"),
    stopped_guest: make_cases(ALWAYS | STOPPED, stopped_guest, "stopped"),
}

FIRST = [case for cases in CASES.values() for case in cases]

SAMPLE = {
    "disk move db1 vda one --override (stopped)": 10,
    "backup restore db1 --confirm db1 (stopped)": 8,
    "backup run db1 (running)": 16,
    "migrate db1 n3 (running)": 8,
}
"""The commands that take hours, with how many runs the default gives those that meet them and are not refused."""


@functools.cache
def find_unrefused(case):
    return meetings.find_unrefused(case, CASES[case.world], NODES)


@pytest.mark.parametrize("case", [case for case in FIRST if str(case) in SAMPLE], ids=str)
def test_some_meetings(case):
    points = random.Random(f"{case} {SEED}").sample(find_unrefused(case), SAMPLE[str(case)])
    judge(driver.try_points(case, points))


@pytest.mark.slow(rare="the meetings that the ordinary tests leave out")
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("case", FIRST, ids=str)
def test_all_meetings(case):
    judge(driver.try_points(case, find_unrefused(case)))
