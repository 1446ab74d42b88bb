"""kvmha migrate, drain, undrain and balance, with disks on shared storage."""

from __future__ import annotations

from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import END, STOP
from tests.sim.tools import images

LOCAL_DISK = "/var/lib/libvirt/images/old1.raw"


def runs_on(name, node):
    return lambda world: invariants.find_places(world).get(name) == node


def is_in_standby(world, node):
    return f"standby of {node}" in invariants.find_leftovers(world)


def is_drained(world):
    return is_in_standby(world, "n2") and "n2" not in invariants.find_places(world).values()


def _after(line):
    """Return a function that returns the three nodes after a command."""

    @clusters.stored
    def build():
        world = clusters.three_nodes()
        world.kvmha("n1", line, rc=0)
        world.settle()
        return world

    return build


@clusters.stored
def local_disk():
    """Return the three nodes, where old1 runs on n1 with a disk of that node alone."""
    world = clusters.three_nodes()
    images.create(world.nodes["n1"], LOCAL_DISK, "raw", 8 << 20)
    disk = clusters.DISK.format(image_format="raw", path=LOCAL_DISK, target="vda")
    xml = clusters.DOMAIN.format(name="old1", uuid="00000000-0000-4000-8000-0000000000bb", disks=disk)
    world.nodes["n1"].files.put("/root/old1.xml", xml)
    world.kvmha("n1", "guest add /root/old1.xml prefers=n1 --override", rc=0)
    invariants.write_records(world, 8)
    world.settle()
    return world


def has_moved_with_disk(world):
    places = [name for name, node in world.nodes.items() if node.files.find(LOCAL_DISK)]
    return runs_on("old1", "n3")(world) and places == ["n3"]


def copy_again(world, done):
    """Remove the half of a copy if the command has said so, and type it again."""
    if f"{LOCAL_DISK}: not removed on n3, remove it there" in done.err:
        world.nodes["n3"].files.remove(LOCAL_DISK)
    done = world.kvmha("n1", "migrate old1 n3 --copy-disks")
    if "n3: already has a file" in done.err and not world.nodes["n3"].files.get(LOCAL_DISK).content.records:
        # It was killed before it had noted the new file, which could be somebody else's as well.
        world.nodes["n3"].files.remove(LOCAL_DISK)
        done = world.kvmha("n1", "migrate old1 n3 --copy-disks")
    if "the cluster would leave it on n1" in done.err:
        # While n1 was off its starts on n3 have failed, and kvmha status says how to clear that.
        world.kvmha("n1", "guest start old1", rc=0)
        return world.kvmha("n1", "migrate old1 n3 --copy-disks")
    return done


def balance_next_day(world, _done):
    """Type it again when it may: it tries a guest once in 24 hours."""
    world.skip_time(25 * 3600)
    return world.kvmha("n1", "balance")


CASES = [
    Case("migrate web1 n3", runs_on("web1", "n3"), name="from its node"),
    Case("migrate db1 n3", runs_on("db1", "n3"), name="from a third node", points=45),
    Case("migrate db1 n3 --cold", runs_on("db1", "n3"), orders={"db1": [END]}, points=20),
    # It is down while the node with its disk is.
    Case("migrate old1 n3 --copy-disks", has_moved_with_disk, local_disk, orders={"old1": [STOP]}, again=copy_again,
         points=30),
    Case("drain n2", is_drained, leaves=("standby of n2",), points=40),
    Case("undrain n2", lambda world: not is_in_standby(world, "n2"), _after("drain n2"), points=10),
    # In doubt it leaves a guest where it is, and ends with 0.
    Case("balance", runs_on("db1", "n2"), _after("migrate db1 n3"), again=balance_next_day, is_detached=True,
         points=15),
]  # fmt: skip
