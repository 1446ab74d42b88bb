"""What commands refuse for the state of the cluster, so that its guests run on."""

from __future__ import annotations

import contextlib

import pytest

from kvmha.actions.command_frame import claims
from kvmha.actions.guest_config.guest_resource import list_guests_on
from kvmha.actions.guest_data import live_cluster
from kvmha.actions.pools import drbd_resources, held_disks, replica_bans
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.actions.pools.drbd_storage import CAPTURE_TAG, DrbdStorage
from kvmha.actions.pools.live_pools import open_pools
from kvmha.actions.sandbox import copy_watch
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.state import cluster_source
from kvmha.features.apply import drbd_ties
from kvmha.features.migration import balance
from kvmha.features.update import guest_moves, handover, node_membership, runner
from kvmha.nodes.access import NodeAccess
from kvmha.policy.maintenance.update_run import RUNNING, UpdateRun
from kvmha.resources.drbd.held_role import HeldRole, OcfError
from tests.sim import clusters, faults
from tests.sim.described import live
from tests.sim.moments import held, held_at_call
from tests.sim.pair import edit_cib, empty_pair, pair, replica
from tests.sim.refusals import (
    assert_call_refused,
    assert_refused,
    set_by_hand,
)
from tests.sim.tools import timers
from tests.sim.tools.lvm import Lvm
from tests.sim.tools.packages import Packages
from tests.sim.verbs.backups import run
from tests.sim.verbs.guests import find_defined, find_qemu
from tests.sim.verbs.pair import (
    VDA,
    VDB,
    list_volumes,
    read_disks,
    with_old_data_alone,
    with_old_disk,
    with_replaced_host,
)
from tests.sim.verbs.updates import outdated

YAML = "/root/cluster.yaml"


def test_a_last_replica_with_old_data_does_not_grow():
    assert_refused(with_old_data_alone(), "disk grow web1 vda 32M", "may not be current", node="n2")


def test_a_cluster_in_maintenance_is_not_balanced():
    world = clusters.three_nodes()
    assert world.run("n1", "crm_attribute", "--name", "maintenance-mode", "--update", "true").rc == 0
    world.settle()
    assert_refused(world, "balance", "not balanced: the cluster is in maintenance")


@pytest.mark.parametrize(("value", "message"), [("{'format': 99}", "written by a newer kvmha"), ("{", "damaged")])
def test_claims_that_cannot_be_read_are_not_taken_for_none(value, message):
    world = clusters.three_nodes()
    publish_claims(world, value)
    assert_refused(world, "disk move db1 vda one", message, rc=1)
    publish_claims(world, "")


def publish_claims(world, value):
    def play(process):
        claims.attrd_updater.write(process.node.host, "kvmha-claims", value, timeout=10)

    assert world.finish(world.nodes["n2"].spawn(["kvmha"], play=play)).rc == 0


def test_no_guest_is_stopped_for_a_shutdown_that_cannot_reach_all_nodes():
    world = clusters.three_nodes()
    world.on_step = lambda _process, step: "shutdown --help" in step
    assert_refused(world, "cluster shutdown --confirm demo", "cannot be shut down from here")
    world.on_step = None


def test_a_shutdown_is_confirmed_only_by_the_name_of_its_cluster():
    world = clusters.three_nodes()
    assert_refused(world, "cluster shutdown --confirm other", "demo")
    assert "web1" in world.kvmha("n1", "cluster shutdown --dry-run", rc=0).out


def test_a_node_whose_guest_can_no_longer_leave_is_not_updated():
    world = outdated("pacemaker")
    qemu = find_qemu(world, "db1")
    versions = dict(world.nodes["n2"].part(Packages).versions)
    with held(world, "update run --node n2 --override room", "cibadmin --patch") as update:
        world.kvmha("n3", "guest set db1 nodes=n2 --override", rc=0)
    assert "n2: cannot be drained" in update.done.err, update.done.err
    assert find_qemu(world, "db1") is qemu
    assert world.nodes["n2"].part(Packages).versions == versions


def test_a_command_whose_claim_the_cluster_has_not_recorded_does_nothing(monkeypatch):
    world = clusters.three_nodes()
    with monkeypatch.context() as patch:
        patch.setattr(claims.attrd_updater, "write", lambda *_arguments, **_options: None)
        assert_refused(world, "disk move db1 vda one", "has not recorded this command's lock", rc=1)


def assert_not_balanced(world, source, message):
    def plan(host):
        context = balance.MigrationContext(host, is_dry_run=True)
        (guest,) = list_guests_on(context, "n2")
        balance.plan_live_migration(context, guest, source, "n3")

    assert_call_refused(world, plan, message)


def test_a_guest_that_has_left_its_busy_node_is_not_balanced():
    assert_not_balanced(clusters.three_nodes(), "n1", "no longer runs on n1")


def test_a_guest_is_not_restarted_for_balance(monkeypatch):
    def plan_cold(*arguments, plan=balance.plan_migration):
        return plan(*arguments).replace(is_cold=True)

    world = clusters.three_nodes()
    monkeypatch.setattr(balance, "plan_migration", plan_cold)
    assert_not_balanced(world, "n2", "it cannot migrate live")


def test_a_guest_whose_migration_cannot_be_predicted_is_not_balanced(monkeypatch):
    world = clusters.three_nodes()
    monkeypatch.setattr(balance, "predict_planned", lambda *_arguments, **_options: None)
    assert_not_balanced(world, "n2", "its migration might fail")


def test_no_second_update_begins_while_the_runner_of_the_first_cannot_be_asked():
    world = clusters.three_nodes()
    last = UpdateRun(began_at=1.0, runner="n2", state=RUNNING, nodes=())
    world.on_step = lambda _process, step: step.startswith("ssh")
    assert_call_refused(
        world, lambda host: handover.refuse_second_run(NodeAccess(host), last), "n2: may still run the update"
    )


def test_a_node_on_which_a_command_runs_is_not_updated(monkeypatch):
    world = outdated("pacemaker")
    versions = dict(world.nodes["n2"].part(Packages).versions)
    monkeypatch.setattr(guest_moves, "CLAIM_WAIT_S", 10.0)
    drained = held_at_call(world, "update run --node n2", guest_moves.GuestMoves, "wait_for_commands")
    with drained as update, held(world, "disk move web1 vda one", "blockCopy", node="n2") as move:
        update.is_released = True
        world.wait_until(lambda: not update.command.is_alive, 600.0)
    assert "n2: a command still runs there" in update.done.err
    assert move.done.rc == 0
    assert world.nodes["n2"].part(Packages).versions == versions


def test_an_update_does_not_go_on_while_a_replica_is_behind(monkeypatch):
    world = outdated("pacemaker")
    versions = dict(world.nodes["n3"].part(Packages).versions)
    monkeypatch.setattr(runner, "DISKS_LIMIT_S", 30.0)
    with held_at_call(world, "update run", node_membership, "prove_fencing") as update:
        monkeypatch.setattr(runner.update_plan, "find_disk_problem", lambda _host: "r0 is behind")
    assert update.done.rc == 1
    assert "n2: r0 is behind" in update.done.err
    assert world.nodes["n3"].part(Packages).versions == versions


def test_an_update_does_not_go_on_after_a_node_whose_fencing_fails():
    world = outdated("pacemaker")
    versions = dict(world.nodes["n3"].part(Packages).versions)
    with held_at_call(world, "update run", node_membership, "prove_fencing") as update:
        world.on_step = lambda _process, step: "fence_ipmilan" in step
    assert "n2: fencing does not work" in update.done.err
    assert find_qemu(world, "db1").node.name != "n2"
    assert world.nodes["n3"].part(Packages).versions == versions


def test_a_disk_whose_replicas_the_cluster_does_not_stop_is_not_deleted(monkeypatch):
    world = with_old_disk()
    monkeypatch.setattr(drbd_resources, "WAIT_S", 5.0)
    set_by_hand(world, drbd_resources.drbd_device_id(VDB), "is-managed", "false")
    volumes = list_volumes(world, "n1")
    assert "the cluster has not stopped the disk's resources" in world.kvmha("n1", "pool prune").err
    assert list_volumes(world, "n1") == volumes
    assert replica(world, "n1", VDB)


def test_a_command_does_not_promote_a_replica_with_old_data():
    def hold(host):
        with contextlib.ExitStack() as stack:
            held_disks._hold_here(stack, host, VDA)

    world = with_old_data_alone()
    assert_call_refused(world, hold, f"see kvmha drbd promote {VDA}", node="n2")
    assert replica(world, "n2", VDA).role == "Secondary"


def test_no_second_migration_of_a_replicated_disk_begins_during_the_first():
    def migrate_twice(host):
        with HeldRole(host, VDA).migrating(), HeldRole(host, VDA).migrating():
            pass

    assert_call_refused(pair(), migrate_twice, "an earlier migration has not ended", error=OcfError)


def test_a_drill_does_not_cut_the_only_link_of_a_node():
    assert_refused(clusters.three_nodes(), "drill run link-cut --node n2", "corosync has only one link here")


def test_a_guest_gets_no_disk_that_one_of_its_nodes_would_lack():
    world = empty_pair(("n1", "n2", "n3"))
    clusters.add_guest(world, "n1", "db1", fields="prefers=n1")
    assert_refused(world, "disk add db1 8M pool=fast", "may run on n3, where fast has no replica")


def test_a_clone_whose_replicas_were_copied_at_different_moments_is_not_added():
    world = pair()
    with held_at_call(world, "guest clone web1 web2 --keep-identity", DrbdStorage, "_make_replicas") as clone:
        for volume in world.nodes["n2"].part(Lvm).volumes.values():
            volume.tags = {f"{tag}0" if tag.startswith(CAPTURE_TAG) else tag for tag in volume.tags}
    assert "its volumes were copied at different moments" in clone.done.err
    assert not find_defined(world, "web2")


def test_no_empty_replica_is_made_of_a_disk_whose_data_no_node_has(monkeypatch):
    world = with_replaced_host()
    with monkeypatch.context() as patch:
        patch.setattr(DrbdNode, "query_replicas", lambda _node: {})
        assert_refused(world, "pool repair n2", "no other node has current data")
    run(world, "pool repair n2")


def test_nothing_of_backups_begins_during_a_migration():
    answers = []

    def ask(process):
        host = process.node.host
        snapshot = cluster_source.gather_live_snapshot(host)
        answers.append(copy_watch.node_obstacle(host, snapshot))
        answers.append(live_cluster.are_guests_moved(snapshot.replace(at=snapshot.at + faults.WEEK_S)))

    world = clusters.three_nodes()
    with held(world, "migrate web1 n2", "cibadmin --patch", "crm_mon"):
        world.finish(world.nodes["n3"].spawn(["kvmha"], play=ask))
    world.finish(world.nodes["n3"].spawn(["kvmha"], play=ask))
    assert answers == [copy_watch.GUESTS_MOVED, False, "", False]


def test_a_description_cannot_drop_a_disk_that_a_guest_has_open():
    world = pair()

    def drop_disk(host):
        described = cluster_yaml.parse(f"{host.read(YAML)}guests: [{{name: web1}}]\n", YAML)
        drbd_ties.keep_open_disks(host, described, live(world).records)

    assert_call_refused(world, drop_disk, f"web1: may still have {VDA} open")


def test_a_disk_is_not_brought_to_a_replica_that_has_to_catch_up():
    world = with_old_disk()
    disk = read_disks(world)[VDB]

    def make(host):
        open_pools(host, print).storage(disk.pool).make(disk, "n2")

    timers.stop(world)
    edit_cib(world, lambda root: replica_bans.write(root, disk, "n2", replica_bans.MISSING))
    world.settle()
    assert_call_refused(world, make, "its replica on n2 has to catch up")
