"""kvmha pool repair --device: a new disk takes the place of a dead one, while the guests run."""

from __future__ import annotations

import pytest

from kvmha.policy.values.units import GIB
from tests.sim import clusters, invariants
from tests.sim.dead_disks import fail_disk
from tests.sim.guests import STOP
from tests.sim.pair import apply, pair, replica, snapshots
from tests.sim.refusals import assert_refused, kill_before
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.tools.lvm import Lvm, ThinVolume
from tests.sim.tools.spare_disks import NEW_DISK, insert_disk
from tests.sim.week import catch_up

pytestmark = pytest.mark.covers("kvmha/features/apply/")

REPLACE = f"pool repair n2 --device {NEW_DISK}"


def with_dead_disk(world, *, is_gone=True):
    fail_disk(world, "n2", "vg0", is_gone=is_gone)
    world.sleep(30)
    insert_disk(world, "n2")
    return world


@pytest.mark.parametrize(("is_gone", "reboots"), [(True, False), (False, False), (True, True)])
def test_one_command_replaces_the_disk_and_can_be_repeated(is_gone, reboots):
    world = pair()
    world.kvmha("n1", "snapshot create web1", rc=0)
    with_dead_disk(world, is_gone=is_gone)
    if reboots:
        world.run("n2", "systemctl", "reboot")
        world.sleep(200)
    qemus = invariants.find_qemus(world)
    assert "web1-vda: would get a replica on n2" in world.kvmha("n1", f"{REPLACE} --dry-run", rc=0).out
    assert "gets no earlier snapshots" in world.kvmha("n1", REPLACE, rc=0).out
    world.sleep(60)
    catch_up(world)
    assert "n2: lacks no replica" in world.kvmha("n2", REPLACE, rc=0).out
    assert invariants.find_qemus(world) == qemus
    assert [len(snapshots(world, node, "vg0")) for node in ("n1", "n2")] == [1, 0]
    assert "web1" in world.kvmha("n2", "snapshot list web1", rc=0).out
    world.kvmha("n1", "migrate web1 n2", rc=0)


def test_a_replica_that_has_not_noticed_the_dead_disk_is_detached():
    world = pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.nodes["n2"].part(Lvm).fail_group("vg0", is_gone=True)
    insert_disk(world, "n2")
    assert replica(world, "n2", "web1-vda").disk == UP_TO_DATE
    world.kvmha("n1", REPLACE, rc=0)
    catch_up(world)


# The two scripts with a trap remove the old group, and make the new one.
@pytest.mark.parametrize("steps", [("trap", "trap"), ("lvcreate --thin",), ("create-md",), ("drbdadm adjust",)])
def test_the_same_command_continues_after_a_kill(steps):
    world = failing_pair()
    kill_before(world, REPLACE, *steps)
    world.kvmha("n1", REPLACE, rc=0)
    catch_up(world)


def test_two_dead_disks_are_replaced_one_after_the_other():
    world = pair()
    fail_disk(world, "n2")
    world.sleep(30)
    insert_disk(world, "n2")
    assert "--pool fast" in world.kvmha("n1", REPLACE, rc=2).err
    world.kvmha("n1", f"{REPLACE} --pool slow", rc=0)
    world.kvmha("n1", f"pool repair n2 --device {insert_disk(world, 'n2', '/dev/sdd')}", rc=0)
    catch_up(world)


def test_the_pools_of_one_group_share_the_new_disk_as_on_the_other_host():
    world = pair()
    for node in world.nodes.values():
        node.part(Lvm).add_pool("vg0/small", 25 * GIB)
    apply(world, "  - {name: small, drbd: vg0/small, ports: 8000-8099}\n")
    with_dead_disk(world).kvmha("n1", REPLACE, rc=0)
    pools = world.nodes["n2"].part(Lvm).pools
    assert [pools[name].size // GIB for name in ("vg0/pool", "vg0/small")] == [86, 21]
    catch_up(world)


@clusters.stored
def failing_pair():
    return with_dead_disk(pair(), is_gone=False)


def test_a_group_that_works_is_not_replaced():
    world = pair()
    insert_disk(world, "n2")
    assert_refused(world, REPLACE, "its volume group vg0 and vg1 still works")


@pytest.mark.lasting_fault("the disk stays dead")
@pytest.mark.parametrize(
    ("disk", "message"), [({"holds": "ext4"}, "holds ext4"), ({"sector_size": 4096}, "4096 bytes on n2")]
)
def test_nothing_is_removed_for_a_device_that_cannot_be_used(disk, message):
    world = failing_pair()
    insert_disk(world, "n2", **disk)
    assert message in world.kvmha("n1", REPLACE, rc=2).err
    assert "vg0/pool" in world.nodes["n2"].part(Lvm).pools


@pytest.mark.lasting_fault("the disk stays dead")
def test_a_group_with_a_volume_of_the_administrator_is_not_removed():
    world = failing_pair()
    lvm = world.nodes["n2"].part(Lvm)
    lvm.volumes["vg0/home"] = ThinVolume("vg0/home", lvm.pools["vg0/pool"], GIB, ())
    assert "vg0 also holds vg0/home" in world.kvmha("n1", REPLACE, rc=2).err


@pytest.mark.lasting_fault("both disks stay dead")
def test_a_group_with_the_only_current_data_is_not_removed():
    world = failing_pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    fail_disk(world, "n1", "vg0")
    assert "no other node has current data of web1-vda" in world.kvmha("n1", REPLACE, rc=2).err
