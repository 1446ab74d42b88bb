"""Two commands on one guest: the second is typed in each state that the first passes through."""

from __future__ import annotations

import itertools

import pytest

from tests.sim import clusters, driver, invariants
from tests.sim.driver import Case, Known
from tests.sim.guests import REWIND, STOP
from tests.sim.plugin import judge


@clusters.stored
def backed_up_guest():
    """Return the three nodes, where db1 has written on after its backup, and is stopped now."""
    world = clusters.three_nodes()
    world.kvmha("n1", "backup run db1", rc=0)
    invariants.write_records(world, 8)
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    world.settle()
    return world


def command(line, node, *orders):
    return Case(line, None, backed_up_guest, node, orders={"db1": orders})


LINES = (
    ("disk move db1 vda one",),
    ("backup restore db1 --confirm db1", REWIND),
    ("disk grow db1 vda 32M",),
    ("guest clone db1 db2",),
    ("guest start db1",),
)

KNOWN = (Known(66, "a restore during a move leaves a disk that is part backup", r"backup restore.*mixture of states"),)


PAIRS = [
    pytest.param(*pair, marks=() if LINES[0] in pair else pytest.mark.slow(rare="neither command takes hours"))
    for pair in itertools.permutations(LINES, 2)
]


@pytest.mark.parametrize(("first", "second"), PAIRS, ids=lambda line: line[0])
def test_two_commands(first, second):
    case, other = command(first[0], "n1", *first[1:]), command(second[0], "n2", *second[1:])
    met, stories = driver.try_points(case, driver.find_meetings(case, other), KNOWN)
    assert met or (first, second) != LINES[:2], "the restore during a move is mended: remove it from KNOWN"
    judge(met, stories)
