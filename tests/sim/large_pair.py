"""The pair with a guest whose disk has 5 TiB, and marks on both sides of 1, 2 and 4 TiB, and at its end."""

from __future__ import annotations

from kvmha.policy.values.units import GIB, TIB
from tests.sim import clusters, invariants
from tests.sim.pair import IMAGE, replica
from tests.sim.verbs.backups import run
from tests.sim.week import bring_back, lose, set_up_pair, wipe

DISK = "web1-vda"
SIZE = 5 * TIB

BORDERS = [offset for border in (1, 2, 4) for offset in (border * TIB - GIB, border * TIB)]
MARKS = {offset: f"mark at {offset}".encode() for offset in (*BORDERS, SIZE - 512)}


@clusters.stored
def large_pair():
    """Return the pair with web1 on n1, which has written the marks. The played QEMU is slow to back such a disk up."""
    fields = f"memory=512M vcpu=1 disk=5T network=none image={IMAGE} prefers=n1 backup.every=never"
    world = run(set_up_pair(), f"guest create web1 {fields}")
    invariants.watch(world)
    for offset, mark in MARKS.items():
        write(world, offset, mark)
    return world


def write(world, offset, data):
    """Have the guest write a sector."""
    (qemu,) = invariants.find_qemus(world)
    assert qemu.write("vda", offset, data.ljust(512, b"\0"))


def read_marks(world, node):
    """Return the marks that a node's replica has."""
    records = replica(world, node, DISK).lower.records
    return {offset: records[offset] for offset in MARKS if offset in records}


def replace_disks_of_n2(world):
    run(world, "drain n2")
    lose(world, "n2")
    wipe(world, "n2")
    bring_back(world, "n2")
    return world
