"""An old definition reaches no data of another guest, whichever way it comes in."""

from __future__ import annotations

import pytest

from kvmha.policy.disks.pools import KEPT_S
from kvmha.store import blocks
from kvmha.store.files import DEFINITION_COPY
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions, own_properties, pool_disks
from tests.sim import clusters, invariants, pair
from tests.sim.guests import STOP
from tests.sim.tools import timers
from tests.sim.verbs.guests import find_defined, find_root

NEW = f"memory=512M vcpu=1 disk=16M network=none image={pair.IMAGE} --stopped"

FOREIGN = "/dev/drbd101 is pay-vda, with the data of pay"


def read_disks(world):
    return pool_disks.read(cib.read_records(find_root(world)))


def put_definition(world, name, path):
    world.nodes["n1"].files.put(path, find_defined(world, name).xml)


def prune(world):
    def age(root):
        for disk in pool_disks.read(cib.read_records(root)).values():
            if disk.unused_since:
                pool_disks.write(root, disk.replace(made_at=1.0, unused_since=disk.unused_since - KEPT_S))

    pair.edit_cib(world, age)
    world.kvmha("n1", "pool prune", rc=0)
    world.settle()


def forget_deleted_numbers(world):
    """Make the cluster one in which an older kvmha has deleted the disks."""
    pair.edit_cib(world, lambda root: own_properties.write(root, blocks.DELETED_MINOR, {}))


@clusters.stored
def after_deletion():
    """Return a pair on which shop has had /dev/drbd101, which is deleted; /root/old.xml still names it."""
    world = pair.empty_pair()
    world.kvmha("n1", f"guest create shop {NEW}", rc=0)
    world.kvmha("n1", "disk add shop 8M", rc=0)
    put_definition(world, "shop", "/root/old.xml")
    world.kvmha("n1", "disk remove shop vdb", rc=0)
    prune(world)
    assert list(read_disks(world)) == ["shop-vda"]
    return world


@clusters.stored
def number_used_again():
    """Return that pair, where /dev/drbd101 is the disk of pay, which was removed."""
    world = after_deletion()
    forget_deleted_numbers(world)
    world.kvmha("n1", f"guest create pay {NEW}", rc=0)
    world.kvmha("n1", "guest remove pay --confirm pay", rc=0)
    world.settle()
    return world


def test_the_number_of_a_deleted_disk_is_not_given_again():
    world = after_deletion()
    world.kvmha("n1", f"guest create pay {NEW}", rc=0)
    assert read_disks(world)["pay-vda"].source == "/dev/drbd102"
    assert "/dev/drbd101 was a disk of a pool, and is deleted" in world.kvmha("n1", "guest undo shop", rc=2).err


@pytest.mark.parametrize("way", ["undo", "edit", "add", "apply"])
def test_the_disk_of_a_removed_guest_goes_to_no_other(way):
    world = number_used_again()
    files = world.nodes["n1"].files
    if way in ("add", "apply"):
        world.kvmha("n1", "guest remove shop --confirm shop", rc=0)
    files.put("/root/new.yaml", files.read("/root/cluster.yaml") + b"guests: [{name: shop, definition: old.xml}]\n")
    line = {
        "undo": "guest undo shop", "edit": "guest edit shop /root/old.xml", "add": "guest add /root/old.xml",
        "apply": "cluster apply /root/new.yaml",
    }[way]  # fmt: skip
    before = invariants.describe_state(world)
    done = world.kvmha("n1", line, rc=2)
    assert FOREIGN in done.out + done.err
    assert invariants.describe_state(world) == before
    world.kvmha("n1", "guest add /var/lib/kvmha/guests/pay.xml --stopped", rc=0)
    assert not read_disks(world)["pay-vda"].unused_since


def test_a_guest_of_the_same_name_is_another_guest():
    world = after_deletion()
    put_definition(world, "shop", "/root/old.xml")
    world.kvmha("n1", "guest remove shop --confirm shop", rc=0)
    prune(world)
    forget_deleted_numbers(world)
    world.kvmha("n1", f"guest create shop {NEW}", rc=0)
    world.kvmha("n1", "guest remove shop --confirm shop", rc=0)
    assert "with the data of another guest of that name" in world.kvmha("n1", "guest add /root/old.xml", rc=2).err
    world.kvmha("n1", "guest add /root/old.xml --stopped --override", rc=0)
    world.kvmha("n1", "guest set shop memory=256", rc=0)


def test_lost_definitions_are_checked_when_they_come_back():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    xml = find_defined(world, "db1").xml.replace(">db1<", ">new1<").replace("<uuid>6462", "<uuid>6463")
    world.nodes["n1"].files.put("/root/new1.xml", xml)
    pair.edit_cib(world, lambda root: guest_definitions.write(root, {"web1": guest_definitions.read(root)["web1"]}))
    assert "db1-vda.qcow2 is a disk of" in world.kvmha("n1", "guest add /root/new1.xml --stopped", rc=2).err
    timers.stop(world)
    for node in world.nodes:
        world.run(node, "rm", DEFINITION_COPY.path)
    world.kvmha("n1", "guest add /root/new1.xml --stopped", rc=0)
    assert "db1-vda.qcow2 is a disk of" in world.kvmha("n1", "guest undo --all", rc=2).err
