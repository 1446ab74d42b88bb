"""A pool's folder gets a new path, by kvmha cluster apply."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.pacemaker.cib import guest_definitions, pool_disks
from tests.sim import clusters, faults, invariants
from tests.sim.clusters import SHARED
from tests.sim.described import DIFF, live, unchanged
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.verbs.cluster import DESCRIPTION, edit_description

APPLY = f"cluster apply {DESCRIPTION}"
OLD = f"{SHARED}/one"
NEW = "/srv/new"


@clusters.stored
def in_pool():
    """Return three nodes whose db1 has its disk and an unused one in the pool one, and a description with NEW."""
    world = clusters.three_nodes()
    world.guests.allow("db1", DROP)
    for line in ("disk move db1 vda one", "disk add db1 16M", "disk remove db1 vdb"):
        world.kvmha("n1", line, rc=0)
    world.settle()
    return edit_description(world, OLD, NEW)


def mount_again(world, *names):
    for node in (world.nodes[name] for name in names or world.nodes):
        node.mount(NEW, node.files.get(OLD), *node.mounts[-1][1:])
    return world


def test_other_storage_is_refused_also_with_files_of_the_same_names():
    world = mount_again(in_pool(), "n1", "n2")
    assert f"pool one: n3 has no {NEW} (for the same storage" in unchanged(world, APPLY, rc=2)
    files = world.nodes["n3"].files
    for disk in pool_disks.read(live(world).records).values():
        files.put(disk.source.replace(OLD, NEW), "a copy")
    said = unchanged(world, f"{APPLY} --override", rc=2)
    assert f"on n3, {NEW} is not the folder {OLD}" in said
    assert "add a second pool, and run kvmha disk move" in said


@pytest.mark.in_turns
def test_a_new_path_needs_all_nodes_and_no_unfinished_work():
    world = mount_again(in_pool())
    with held(world, "disk move db1 vda two", "^qemu-img create") as move:
        assert "a command has not finished its work on db1-vda" in unchanged(world, APPLY, rc=2)
    assert move.done.rc == 0
    invariants.cut_power(world, world.nodes["n3"])
    world.nodes["n3"].is_broken = True
    world.settle()
    assert f"not known whether n3 has {NEW}" in unchanged(world, APPLY, rc=2)
    faults.end_all(world)


@pytest.mark.in_turns
def test_a_running_guest_goes_on_and_the_old_path_can_go_after_its_next_start():
    world = mount_again(in_pool())
    world.kvmha("n2", "backup run db1", rc=0)
    world.kvmha("n2", "snapshot create db1 --name before", rc=0)
    assert "pools.one.folder" in unchanged(world, f"{APPLY} --dry-run", rc=1)
    assert f"keep its old path {OLD} on all nodes, for db1 until the next start" in world.kvmha("n1", APPLY, rc=0).out
    assert {disk.place for disk in pool_disks.read(live(world).records).values()} == {NEW}
    assert OLD not in guest_definitions.read(live(world).root)["db1"].xml
    world.kvmha("n1", DIFF, rc=0)
    world.kvmha("n1", "migrate db1 n3", rc=0)
    for line in ("backup run db1", "snapshot create db1", "pool prune", "disk add db1 16M"):
        world.kvmha("n3", line, rc=0)
    world.skip_time(400)
    assert OLD not in guest_definitions.read(live(world).root)["db1"].xml
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    assert [point for point in points if point["level"] != "well" and point["name"] != "backup"] == []
    invariants.cut_power(world, world.nodes["n3"])
    world.settle()
    faults.end_all(world)
    assert f"its old path {OLD} is no longer needed" in world.kvmha("n1", APPLY, rc=0).out


@pytest.mark.in_turns
def test_snapshots_backups_and_earlier_definitions_need_the_old_path_no_longer():
    world = in_pool()
    world.guests.allow("db1", END, STOP, REWIND)
    world.kvmha("n2", "backup run db1", rc=0)
    world.kvmha("n2", "snapshot create db1 --name before", rc=0)
    world.kvmha("n1", "guest stop db1", rc=0)
    assert "is no longer needed" in mount_again(world).kvmha("n1", APPLY, rc=0).out
    world.nodes["n1"].files.remove(OLD)
    assert "old path" not in world.kvmha("n1", APPLY, rc=0).out
    restores = ("snapshot restore db1 before --confirm db1", "backup restore db1 --confirm db1")
    for line in (*restores, "guest undo db1", "guest start db1"):
        world.kvmha("n2", line, rc=0)
        assert OLD not in guest_definitions.read(live(world).root)["db1"].xml
