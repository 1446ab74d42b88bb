"""Commands that claims do not keep apart, as they share their guest or have none: a lock does."""

from __future__ import annotations

from kvmha.features.migration.balance import Balance
from kvmha.features.snapshots.snapshot_images import GuestImages
from tests.sim import clusters, invariants
from tests.sim.moments import held, held_at_call
from tests.sim.test_meetings import stopped_guest
from tests.sim.verbs.sites import replicated


def test_one_balance_measures_at_a_time():
    world = clusters.three_nodes()
    with held_at_call(world, "balance", Balance, "_measure") as first:
        assert "another kvmha balance runs, on n1" in world.kvmha("n2", "balance", rc=2).err
    assert first.done.rc == 0


def test_one_snapshot_is_written_into_the_images_of_a_stopped_guest_at_a_time():
    world = stopped_guest()
    with held_at_call(world, "snapshot create db1", GuestImages, "create", node="n2") as first:
        assert "db1: another command works on its disks, on n2" in world.kvmha("n3", "snapshot create db1", rc=2).err
    assert first.done.rc == 0


def test_one_pull_writes_a_site_replica_at_a_time():
    world = replicated()
    with held(world, "site pull", "NBD: write", node="b1") as first:
        second = world.kvmha("b2", "site pull")
        assert "web1: another command works on its site replica, on b1" in second.out + second.err
    assert first.done.rc == 0


def test_a_node_that_has_just_died_holds_no_lock():
    world = clusters.three_nodes()
    invariants.cut_power(world, world.nodes["n3"])
    world.kvmha("n1", "guest clone web1 vm7 --keep-identity", rc=0)
