"""A person's snapshot outlives a pool that can still grow, and goes only where guests would stand still."""

from __future__ import annotations

import pytest

from kvmha.policy.values.units import GIB
from tests.sim import clusters
from tests.sim.pair import fill_pool, pair, retag, snapshots
from tests.sim.test_full_pools import find_qemu, load_module, watch, write_chunks
from tests.sim.tools import timers
from tests.sim.tools.lvm import Lvm


@clusters.stored
def with_snapshot():
    world = pair()
    world.kvmha("n1", "snapshot create web1 --name before-upgrade", rc=0)
    return world


def run_timer(world, options=""):
    return world.kvmha("n1", f"snapshot create --due {options}", rc=0).out


def is_kept(world, node="n1"):
    return len(snapshots(world, node)) == 2


@pytest.fixture
def world():
    return timers.stop(with_snapshot(), "kvmha-snapshot.timer")


@pytest.mark.parametrize("kind", ["manual", "undo"])
@pytest.mark.parametrize("percent", [91, 100])
def test_the_pool_is_extended_for_a_snapshot_of_a_person(world, kind, percent):
    retag(world, "", kind=kind)
    fill_pool(world, "n1", percent)
    lvm = world.nodes["n1"].part(Lvm)
    lvm.free["vg0"] = GIB
    assert run_timer(world, "--dry-run").startswith("would extend thin pool vg0/pool by ")
    assert lvm.free["vg0"] == GIB
    run_timer(world)
    pool = lvm.pools["vg0/pool"]
    assert (is_kept(world), pool.used < 0.9 * pool.size) == (True, True)


def test_a_snapshot_of_the_timer_goes_before_the_pool_is_extended(world):
    retag(world, "", kind="timer")
    fill_pool(world, "n1", 91)
    world.nodes["n1"].part(Lvm).free["vg0"] = GIB
    run_timer(world)
    assert (is_kept(world), world.nodes["n1"].part(Lvm).free["vg0"]) == (False, GIB)


def test_where_a_full_pool_fails_writes_the_snapshot_goes_once_a_tight_pool_grows(world):
    fill_pool(world, "n1", 96)
    for _ in range(2):
        run_timer(world)
    assert is_kept(world)
    write_chunks(world, 5)
    run_timer(world)
    assert (is_kept(world), is_kept(world, "n2")) == (False, True)


@pytest.mark.parametrize("free", [0, GIB], ids=["no space", "free space"])
def test_the_watch_makes_room_only_where_it_would_pause_the_guests(free):
    world = load_module(with_snapshot())
    lvm = world.nodes["n1"].part(Lvm)
    # The snapshot alone has these blocks.
    snapshots(world, "n1", "vg0")[0].blocks.update({chunk: 10_000 + chunk for chunk in range(1000, 1200)})
    fill_pool(world, "n1", 96)
    watch(world)
    for _ in range(2):
        write_chunks(world, 1)
        run_timer(world)
        watch(world)
    assert is_kept(world)
    lvm.free["vg0"] = free
    write_chunks(world, 40)
    out = watch(world)
    assert ("extended thin pool" in out, is_kept(world)) == (bool(free), bool(free))
    assert ("paused" in out, find_qemu(world).is_executing) == (False, True)
    assert any("snapshot-removed" in str(entry) for entry in world.nodes["n1"].log) is not bool(free)
