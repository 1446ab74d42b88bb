"""A thin pool that fills up under a guest on DRBD, the ways to make room, and pools that take no new disk."""

from __future__ import annotations

import pytest

from kvmha.tools.block.thin_pools import NO_SPACE_TIMEOUT
from tests.sim import clusters, invariants
from tests.sim.guests import DROP
from tests.sim.moments import held
from tests.sim.pair import NODES, busy_pair, fill_pool, pair, replica
from tests.sim.tools import timers
from tests.sim.tools.lvm import CHUNK, Lvm
from tests.sim.week import catch_up, describe_pools

UNUSED = "web1-vdb"
PRUNE = f"pool prune {UNUSED} --now --confirm {UNUSED}"


def load_module(world, timeout="60"):
    """Give the nodes the parameter of dm-thin-pool, without which the watch looks at no pool."""
    for node in world.nodes.values():
        node.files.put(NO_SPACE_TIMEOUT, f"{timeout}\n")
    return timers.stop(world)


def write_chunks(world, count):
    """Have another volume of n1's pool take more chunks."""
    blocks = world.nodes["n1"].part(Lvm).volumes["vg0/other"].blocks
    blocks.update({chunk: -chunk for chunk in range(len(blocks), len(blocks) + count)})


def watch(world):
    return world.kvmha("n1", "cluster watch", rc=0).out


def find_qemu(world):
    (qemu,) = invariants.find_qemus(world)
    return qemu


def tight_pair():
    """Return the pair, of which neither host has room."""
    world = load_module(pair())
    for node in NODES:
        fill_pool(world, node, 97)
    assert "paused" not in watch(world)
    return world


@clusters.stored
def paused_pair():
    world = tight_pair()
    write_chunks(world, 25)
    assert "web1: paused" in watch(world)
    world.settle()
    return world


def test_a_guest_is_paused_before_its_pool_is_full_and_goes_on_when_there_is_room():
    world = tight_pair()
    qemu = find_qemu(world)
    assert world.nodes["n1"].files.read(NO_SPACE_TIMEOUT) == b"0\n"
    write_chunks(world, 25)
    assert "pool fast: vg0/pool on n1 is nearly full; paused until there is free space: web1" in watch(world)
    world.settle()
    watch(world)
    assert (find_qemu(world), qemu.is_executing) == (qemu, False)
    status = world.kvmha("n2", "status --json").out
    assert "web1 is paused: the thin pool vg0/pool is nearly full" in status
    assert "99 % used on n1" in world.kvmha("n1", "status --json").out

    for node in world.nodes.values():
        node.part(Lvm).pools["vg0/pool"].size *= 2
    assert "web1: resumed" in watch(world)
    assert (find_qemu(world), qemu.is_executing) == (qemu, True)
    assert "% used on" not in world.kvmha("n1", "status --verbose").out


def test_one_full_pool_gives_way_to_the_host_with_room_and_catches_up_later():
    world = load_module(busy_pair())
    others = [qemu for qemu in invariants.find_qemus(world) if qemu.node.name == "n2"]
    fill_pool(world, "n1", 97)
    watch(world)
    write_chunks(world, 25)
    timers.resume(world)
    world.sleep(120)
    qemus = invariants.find_qemus(world)
    assert [(qemu.node.name, qemu.is_executing) for qemu in qemus] == [("n2", True)] * 4, world.story()
    assert all(qemu in qemus for qemu in others)
    pool = world.nodes["n1"].part(Lvm).pools["vg0/pool"]
    assert [volume.name for volume in pool.volumes if volume.is_attached] == []
    assert "n1 has no room for its replica of web1-vda" in describe_pools(world)
    assert "n1 has no free space for" in world.kvmha("n2", "pool repair n1", rc=1).err
    invariants.write_records(world, 2)
    pool.volumes.remove(world.nodes["n1"].part(Lvm).volumes.pop("vg0/other"))
    catch_up(world)


def test_no_replica_is_stopped_while_the_other_host_has_no_room_either():
    world = tight_pair()
    world.kvmha("n1", "migrate web1 n2", rc=0)
    write_chunks(world, 25)
    assert "replicas" not in watch(world)
    world.settle()
    assert replica(world, "n1", "web1-vda") is not None


def test_a_guest_that_an_administrator_has_paused_is_not_resumed():
    world = tight_pair()
    world.kvmha("n1", "guest pause web1", rc=0)
    write_chunks(world, 25)
    watch(world)
    world.nodes["n1"].part(Lvm).pools["vg0/pool"].size *= 2
    watch(world)
    assert not find_qemu(world).is_executing


def test_a_guest_that_an_administrator_pauses_after_the_watch_is_not_resumed():
    world = paused_pair()
    world.kvmha("n2", "guest pause web1", rc=0)
    world.nodes["n1"].part(Lvm).pools["vg0/pool"].size *= 2
    watch(world)
    assert not find_qemu(world).is_executing


def test_a_paused_guest_that_is_moved_goes_on_where_there_is_room():
    world = paused_pair()
    world.nodes["n2"].part(Lvm).pools["vg0/pool"].size *= 2
    world.run("n2", "crm_attribute", "--node", "n1", "--name", "standby", "--update", "on")
    world.settle()
    assert not find_qemu(world).is_executing
    assert "web1: resumed" in world.kvmha("n2", "cluster watch", rc=0).out
    assert (invariants.find_places(world), find_qemu(world).is_executing) == ({"web1": "n2"}, True)
    world.kvmha("n2", "guest pause web1", rc=0)
    assert "resumed" not in world.kvmha("n2", "cluster watch", rc=0).out


@pytest.mark.lasting_fault("a migration has left two copies")
def test_a_paused_guest_that_a_migration_has_left_on_two_nodes_is_resumed_on_neither():
    world = paused_pair()
    world.on_step = lambda _process, name: "migrate web1: confirm" in name
    world.run("n2", "crm_attribute", "--node", "n1", "--name", "standby", "--update", "on")
    world.sleep(150)
    for node in world.nodes.values():
        node.part(Lvm).pools["vg0/pool"].size *= 2
    for node in NODES:
        world.kvmha(node, "cluster watch", rc=0)
    assert [qemu.is_executing for qemu in invariants.find_qemus(world)] == [False, False]


def test_a_pool_that_has_filled_between_two_looks_is_named_once_and_pauses_nothing():
    world = load_module(pair(), "300")
    fill_pool(world, "n1", 100)
    assert "pool fast: vg0/pool on n1 is full" in watch(world)
    assert "is full" not in watch(world)
    assert find_qemu(world).is_executing
    assert world.nodes["n1"].files.read(NO_SPACE_TIMEOUT) == b"300\n"


def test_an_unused_disk_is_deleted_at_once_only_if_that_is_confirmed():
    world = pair()
    assert "web1-vdb: in use by web1" in world.kvmha("n1", PRUNE, rc=2).err
    world.guests.allow("web1", DROP)
    world.kvmha("n1", "disk remove web1 vdb", rc=0)
    for wrong in ("--now", f"{UNUSED} --now", f"{UNUSED} --now --confirm web1-vda", "x --now --confirm x"):
        world.kvmha("n1", f"pool prune {wrong}", rc=2)
    assert "kept until" in world.kvmha("n1", f"pool prune {UNUSED}", rc=0).out
    assert "would be deleted" in world.kvmha("n1", f"pool prune {UNUSED} --now --dry-run", rc=0).out
    for node in NODES:
        pool = world.nodes[node].part(Lvm).pools["vg1/pool"]
        pool.size = max(pool.used, CHUNK)
    assert "pool prune NAME --now --confirm NAME" in world.kvmha("n1", "disk add web1 8M pool=slow", rc=2).err
    assert f"{UNUSED}: deleted" in world.kvmha("n1", PRUNE, rc=0).out
    assert [world.nodes[node].part(Lvm).pools["vg1/pool"].used for node in NODES] == [0, 0]


def test_a_disk_is_not_deleted_at_once_while_a_node_cannot_look():
    world = pair()
    world.guests.allow("web1", DROP)
    world.kvmha("n1", "disk remove web1 vdb", rc=0)
    world.nodes["n2"].files.put("/etc/libvirt/qemu/other.xml", "<domain")
    assert "not known whether something uses it" in world.kvmha("n1", PRUNE, rc=1).err


def test_a_disk_that_a_command_is_making_is_not_deleted():
    world = pair()
    with held(world, "disk add web1 8M", "create-md") as add:
        assert world.kvmha("n2", "pool prune web1-vdc --now --confirm web1-vdc").rc
    assert add.done.rc == 0


@pytest.mark.parametrize(
    ("sector_size", "rc", "message"),
    [(4096, 2, "512 bytes on n1, 4096 bytes on n2"), (512, 0, "2.0 TiB is more than the size of the pool fast")],
)
def test_what_is_against_a_new_disk_is_said(sector_size, rc, message):
    world = pair()
    world.nodes["n2"].part(Lvm).pools["vg0/pool"].sector_size = sector_size
    done = world.kvmha("n1", "disk add web1 2T --dry-run", rc=rc)
    assert (done.out + done.err).count(message) == 1
