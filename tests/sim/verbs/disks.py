"""kvmha disk and kvmha pool on pools that are folders."""

from __future__ import annotations

from kvmha.tools.domain.disks import parse_lasting_disks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks as disk_records
from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import DROP, STOP
from tests.sim.tools import images
from tests.sim.violation import Violation

MIB = 1 << 20
DAY_S = 86_400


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


def read_records(world):
    return disk_records.read(cib.parse(invariants.find_partitions(world)[0].cib.text_on_disk)).values()


def once(is_done):
    """Return the same for a command that would be a new order: the pools have its disk, and no second one."""
    return lambda world: is_done(world) and len(read_records(world)) == 1


def check_pools(world):
    """Check that the pools have what the cluster knows, and that it knows which of those disks are used."""
    (partition,) = invariants.find_partitions(world)
    made = read_records(world)
    files = {f"{clusters.SHARED}/{pool}/{name}" for pool in ("one", "two") for name in list_pool(world, pool)}
    guests = invariants.defined_guests(partition)
    named = {disk.image.path for guest in guests for disk in parse_lasting_disks(guest.xml).values()}
    wrong = files ^ {disk.source for disk in made}
    wrong |= {disk.source for disk in made if bool(disk.unused_since) == (disk.source in named)}
    if wrong:
        raise Violation("the pools are as their records say", ", ".join(sorted(wrong)))


def disk_case(line, is_done, *arguments, **options):
    """Return a case that is done only when no record of a disk is unfinished."""

    def is_finished(world):
        return is_done(world) and not any(disk.work or disk.work_size for disk in read_records(world))

    return Case(line, is_finished, *arguments, then=check_pools, **options)


MOVE_OF_STOPPED = disk_case("disk move web1 vda one", is_in_pool("web1", "vda", "one"), stopped_guest, name="stopped")

CASES = [
    disk_case("disk add db1 16M pool=one", once(is_in_pool("db1", "vdb", "one")), last_words="vdb added"),
    disk_case(
        "disk add web1 16M pool=one",
        once(is_in_pool("web1", "vdc", "one")),
        stopped_guest,
        name="stopped",
        last_words="vdc added",
        points=10,
    ),
    disk_case(
        "disk grow db1 vdb +4095K",
        once(has_size("db1", "vdb", 20 * MIB)),
        pool_disks,
        last_words=" grown to ",
        points=10,
    ),
    disk_case("disk grow db1 vdb 32M", has_size("db1", "vdb", 32 * MIB), pool_disks),
    disk_case("disk grow web1 vda 32M", has_size("web1", "vda", 32 * MIB), stopped_guest, name="stopped", points=20),
    disk_case("disk move db1 vda one", is_in_pool("db1", "vda", "one"), points=120),
    disk_case("disk move web1 vdb two", is_in_pool("web1", "vdb", "two"), name="on its own node"),
    MOVE_OF_STOPPED,
    disk_case(
        "disk remove db1 vdb",
        lambda world: list(find_disks(world, "db1")) == ["vda"],
        pool_disks,
        orders={"db1": [DROP]},
    ),
    disk_case(
        "pool prune",
        # A node that is cut off may delete the disk, and leave its record to the next prune.
        lambda world: not list_pool(world, "one") and len(list_pool(world, "two")) == len(read_records(world)) == 1,
        unused_disk,
        points=30,
    ),
]
