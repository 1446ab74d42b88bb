"""kvmha disk and kvmha pool on pools that are folders."""

from __future__ import annotations

from kvmha.tools.domain.disks import parse_lasting_disks
from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import DROP, STOP
from tests.sim.tools import images

MIB, DAY_S = 1 << 20, 86_400


def find_disks(world, name):
    """Return the images of a guest's definition, by target; a running guest must have the same targets."""
    (partition,) = invariants.find_partitions(world)
    (guest,) = (each for each in invariants.defined_guests(partition) if each.name == name)
    disks = {target: disk.image for target, disk in parse_lasting_disks(guest.xml).items()}
    running = [each.read_disks().keys() for each in invariants.find_qemus(world) if each.name == name]
    return disks if running in ([], [disks.keys()]) else {}


def is_in_pool(name, target, pool):
    def is_done(world):
        image = find_disks(world, name).get(target)
        return bool(image) and image.path.startswith(f"{clusters.SHARED}/{pool}/")

    return is_done


def has_size(name, target, size):
    def is_done(world):
        image = find_disks(world, name)[target]
        listed = world.kvmha("n1", f"disk list {name} --json", rc=0).out
        return images.Image(world.nodes["n1"], image.path, image.image_format).size == size and str(size) in listed

    return is_done


@clusters.stored
def stopped_guest():
    """Return the three nodes with web1 stopped."""
    world = clusters.three_nodes()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.settle()
    return world


@clusters.stored
def pool_disks():
    """Return the three nodes, where db1 has the disk vdb in the pool one."""
    world = clusters.three_nodes()
    world.kvmha("n1", "disk add db1 16M pool=one", rc=0)
    invariants.write_records(world, 8)
    world.settle()
    return world


@clusters.stored
def unused_disk():
    """Return the three nodes, eight days after that disk has moved to the pool two."""
    world = pool_disks()
    world.kvmha("n1", "disk move db1 vdb two", rc=0)
    world.settle()
    world.skip_time(8 * DAY_S)
    return world


def list_pool(world, pool):
    return [name for name in world.nodes["n1"].files.names(f"{clusters.SHARED}/{pool}") if not name.startswith(".")]


MOVE_OF_STOPPED = Case("disk move web1 vda one", is_in_pool("web1", "vda", "one"), stopped_guest, name="stopped")

CASES = [
    Case("disk add db1 16M pool=one", is_in_pool("db1", "vdb", "one"), last_words="vdb added"),
    Case("disk grow db1 vdb 32M", has_size("db1", "vdb", 32 * MIB), pool_disks),
    Case("disk grow web1 vda 32M", has_size("web1", "vda", 32 * MIB), stopped_guest, name="stopped", points=20),
    Case("disk move db1 vda one", is_in_pool("db1", "vda", "one"), points=120),
    Case("disk move web1 vdb two", is_in_pool("web1", "vdb", "two"), name="on its own node"),
    MOVE_OF_STOPPED,
    Case(
        "disk remove db1 vdb",
        lambda world: list(find_disks(world, "db1")) == ["vda"],
        pool_disks,
        orders={"db1": [DROP]},
    ),
    Case(
        "pool prune",
        lambda world: not list_pool(world, "one") and len(list_pool(world, "two")) == 1,
        unused_disk,
        points=30,
    ),
]
