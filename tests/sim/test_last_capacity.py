"""Two commands at once, of which only one has room."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.admission import room_check
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.tools.pacemaker.cib import pool_disks
from tests.sim import clusters
from tests.sim.guests import STOP
from tests.sim.moments import held, held_at_call
from tests.sim.verbs.devices import type_lines
from tests.sim.verbs.guests import IMAGE, find_root, with_files

SMALL = f"memory=1G vcpu=1 network=none disk=16M pool=one image={IMAGE}"
LARGE = SMALL.replace("1G", "20G")


@clusters.stored
def with_memory_for_one():
    """Return the three nodes, which can take one more guest of 20 GiB; db1 is stopped, and has that size."""
    world = with_files()
    files = world.nodes["n1"].files
    files.put("/root/new1.xml", files.read("/root/new1.xml").replace(b">1024<", b">20480<"))
    text = files.read("/root/cluster.yaml").decode()
    files.put("/root/new.yaml", f"{text}guests:\n  - {{name: new1, definition: new1.xml}}\n")
    world.guests.allow("db1", STOP)
    type_lines(world, f"guest create big1 {LARGE}", "guest stop db1", "guest set db1 memory=20G")
    return world


@pytest.mark.parametrize(
    ("line", "rc"),
    [
        ("guest add /root/new1.xml", 2),
        pytest.param("guest start db1", 2, marks=pytest.mark.in_turns),
        pytest.param("guest set web1 memory=20G", 2, marks=pytest.mark.in_turns),
        pytest.param("cluster apply /root/new.yaml", 2, marks=pytest.mark.in_turns),
        pytest.param(f"guest create new3 {LARGE}", 1, marks=pytest.mark.in_turns),
    ],
)
def test_a_command_is_refused_in_its_transaction_if_another_one_has_taken_the_last_memory(line, rc):
    world = with_memory_for_one()
    with held_at_call(world, line, room_check, "_list_demands") as loser:
        world.kvmha("n1", f"guest create new2 {LARGE}", rc=0)
    assert (loser.done.rc, "after a loss" in loser.done.err) == (rc, True), loser.done.err
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    assert [point["level"] for point in points if point["name"] == "room"] == ["well"]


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
