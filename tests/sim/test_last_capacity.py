"""Two commands at once, of which only one has room."""

from __future__ import annotations

import pytest

from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.tools.pacemaker.cib import pool_disks
from tests.sim import clusters
from tests.sim.moments import held, held_at_call
from tests.sim.verbs.guests import IMAGE, find_root, with_files

SMALL = f"memory=1G vcpu=1 network=none disk=16M pool=one image={IMAGE}"


def leave_room_for_one(world, monkeypatch):
    """Have each image count as 15 % of a pool that is 60 % full."""
    volume = world.nodes["n1"].files.get(clusters.SHARED).volume
    volume.free = volume.size * 40 // 100
    monkeypatch.setattr("kvmha.features.guests.new_disk.measure_data", lambda *_: volume.size * 15 // 100)


def test_a_disk_is_not_reserved_in_the_room_that_another_one_has_taken_since_its_plan(monkeypatch):
    world = with_files()
    leave_room_for_one(world, monkeypatch)
    with (
        held_at_call(world, f"guest create new1 {SMALL}", ClusterPools, "reserve") as loser,
        held(world, f"guest create new2 {SMALL}", "qemu-img convert") as winner,
    ):
        loser.is_released = True
        world.wait_until(lambda: not loser.command.is_alive, 600.0)
    assert (winner.done.rc, loser.done.rc) == (0, 2)
    assert "counting the unfinished new2-vda" in loser.done.err
    assert [(disk.name, disk.needed) for disk in pool_disks.read(find_root(world)).values()] == [("new2-vda", 0)]


@pytest.mark.in_turns
def test_a_disk_is_not_planned_in_the_room_that_another_one_is_about_to_fill(monkeypatch):
    world = with_files()
    leave_room_for_one(world, monkeypatch)
    with held(world, f"guest create new2 {SMALL}", "qemu-img convert"):
        assert "counting the unfinished new2-vda" in world.kvmha("n1", f"guest create new1 {SMALL}", rc=2).err
        world.kvmha("n1", "disk add db1 16M pool=one", rc=0)
