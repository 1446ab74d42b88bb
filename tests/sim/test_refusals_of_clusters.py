"""What commands refuse for the state of the cluster, so that its guests run on."""

from __future__ import annotations

import pytest

from kvmha.operations import claims
from tests.sim import clusters
from tests.sim.moments import held
from tests.sim.refusals import (
    assert_refused,
    set_by_hand,
)
from tests.sim.tools.packages import Packages
from tests.sim.verbs.conversion import earlier_pair
from tests.sim.verbs.guests import find_qemu
from tests.sim.verbs.pair import with_old_data_alone
from tests.sim.verbs.updates import outdated


def test_a_guest_in_maintenance_is_not_converted():
    world = earlier_pair()
    set_by_hand(world, "web1", "is-managed", "false")
    assert_refused(world, "drbd convert", "web1: the cluster does not manage it")


def test_a_pair_with_a_half_made_disk_is_not_converted():
    world = earlier_pair()
    with held(world, "disk move web1 vda slow", "blockCopy") as move:
        move.command.end()
    assert_refused(world, "drbd convert", "a command has not finished its move")
    assert_refused(world, "drbd convert", "is being made or moved")


def test_a_pair_with_an_interrupted_migration_is_not_converted():
    world = earlier_pair()
    with held(world, "migrate web1 n2", "cibadmin --patch", "crm_mon") as migrate:
        migrate.command.end()
    assert_refused(world, "drbd convert", "has a constraint of kvmha migrate")


def test_a_last_replica_with_old_data_does_not_grow():
    assert_refused(with_old_data_alone(), "disk grow web1 vda 32M", "may not be current", node="n2")


def test_a_cluster_in_maintenance_is_not_balanced():
    world = clusters.three_nodes()
    assert world.run("n1", "crm_attribute", "--name", "maintenance-mode", "--update", "true").rc == 0
    world.settle()
    assert_refused(world, "balance", "not balanced: the cluster is in maintenance")


@pytest.mark.parametrize(
    ("value", "message"), [("{'format': 99}", "written by a newer kvmha"), ("{", "cannot be parsed")]
)
def test_claims_that_cannot_be_read_are_not_taken_for_none(value, message):
    world = clusters.three_nodes()
    publish_claims(world, value)
    assert_refused(world, "disk move db1 vda one", message, rc=1)
    publish_claims(world, "")


def publish_claims(world, value):
    def play(process):
        claims.attrd_updater.write(process.node.host, claims.ATTRIBUTE, value, timeout=10)

    assert world.finish(world.nodes["n2"].spawn(["kvmha"], play=play)).rc == 0


def test_no_guest_is_stopped_for_a_shutdown_that_cannot_reach_all_nodes():
    world = clusters.three_nodes()
    world.on_step = lambda _process, step: "shutdown --help" in step
    assert_refused(world, "cluster shutdown --confirm demo", "cannot be shut down from here")
    world.on_step = None


def test_a_node_whose_guest_can_no_longer_leave_is_not_updated():
    world = outdated("pacemaker")
    qemu = find_qemu(world, "db1")
    versions = dict(world.nodes["n2"].part(Packages).versions)
    with held(world, "update run --node n2 --override room", "cibadmin --patch") as update:
        world.kvmha("n3", "guest set db1 nodes=n2 --override", rc=0)
    assert "n2: cannot be drained" in update.done.err, update.done.err
    assert find_qemu(world, "db1") is qemu
    assert world.nodes["n2"].part(Packages).versions == versions
