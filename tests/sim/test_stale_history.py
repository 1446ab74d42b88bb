"""What Pacemaker remembers of a migration or a probe restarts no guest, and what a dead command leaves is removed.

The invariants fail a test as soon as a guest's QEMU ends without an order.
"""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker.cib import history_marks
from tests.sim import clusters, invariants
from tests.sim.moments import held
from tests.sim.tools import timers
from tests.sim.verbs.guests import find_root
from tests.sim.verbs.pair import pair


def probe_again(world, guest, node):
    """Have a node write its history of a guest anew, as it does after the loss of a daemon."""
    assert world.run("n1", "crm_resource", "--refresh", "--resource", guest, "--node", node).rc == 0
    world.settle()


def test_a_guest_of_kvmha_migrate_outlives_a_new_history_of_its_node():
    world = timers.stop(clusters.three_nodes())
    world.kvmha("n1", "migrate db1 n3", rc=0)
    probe_again(world, "db1", "n3")
    assert invariants.find_places(world)["db1"] == "n3"


def test_so_does_one_that_pacemaker_has_migrated():
    world = clusters.three_nodes()
    assert world.run("n1", "crm_attribute", "--node", "n2", "--name", "standby", "--update", "on").rc == 0
    world.settle()
    node = invariants.find_places(world)["db1"]
    world.kvmha("n2", "cluster watch --history", rc=0)
    probe_again(world, "db1", node)
    assert invariants.find_places(world)["db1"] == node


def test_a_migration_that_is_under_way_keeps_its_entry():
    world = clusters.three_nodes()
    seen = []

    def run_at_arrival(process, _name):
        if process.argv[-1] == "migrate_from" and not seen:
            world.on_step = None
            seen.append(world.run("n2", "kvmha", "cluster", "watch", "--history").rc)
            seen.append(len(find_root(world).findall(".//lrm_rsc_op[@operation='migrate_to']")))
        return False

    world.on_step = run_at_arrival
    world.kvmha("n1", "migrate db1 n3", rc=0)
    assert seen == [0, 1]


def test_the_watch_changes_nothing_while_a_guest_migrates():
    world = timers.stop(pair())
    outcomes = []
    probe_again(world, "drbd-web1-vda", "n2")
    # The watch has two things to write: the probe's entry is stale, and a killed repair has left its mark.
    (partition,) = invariants.find_partitions(world)
    history_marks.change_monitors(partition.cib.root, history_marks.make_name(0, "n1"), ["web1"])
    partition.cib.touch(configuration=True)
    partition.configuration_changed()
    world.settle()

    def run_in_between(_process, name):
        if "migrate web1: memory" in name:
            world.on_step = None
            epoch = find_root(world).get("epoch")
            outcomes.extend(world.run(node, "kvmha", "cluster", "watch").rc for node in ("n1", "n2"))
            outcomes.append(find_root(world).get("epoch") == epoch)
        return False

    world.on_step = run_in_between
    world.kvmha("n1", "migrate web1 n2", rc=0)
    assert outcomes == [0, 0, True]


def test_a_guest_that_a_probe_has_found_running_is_reloaded():
    world = timers.stop(clusters.three_nodes())
    probe_again(world, "db1", "n2")
    world.kvmha("n1", "guest set db1 downtime_limit=500", rc=0)
    world.settle()


def test_also_for_a_change_by_hand_after_the_watch():
    world = clusters.three_nodes()
    probe_again(world, "db1", "n2")
    timers.wait_for_watch(world)
    pair = "<nvpair id='db1-by-hand' name='migration_downtime' value='500'/>"
    block = find_root(world).find(".//primitive[@id='db1']/instance_attributes").get("id")
    change = f"<instance_attributes id='{block}'>{pair}</instance_attributes>"
    assert world.run("n1", "cibadmin", "--modify", "--xml-text", change).rc == 0
    world.settle()
    assert "n2: reload-agent db1" in world.story()


@pytest.mark.parametrize("build", [clusters.three_nodes, pair])
def test_a_guest_that_has_arrived_outlives_the_loss_of_its_source_in_the_stop(build):
    world = build()

    def lose_source(process, _name):
        if process.argv[-1] == "stop" and process.argv[0].endswith("VirtualDomain"):
            world.on_step = None
            world.after(0, invariants.cut_power, world, world.nodes["n1"])
            world.sleep(1)
        return False

    world.on_step = lose_source
    assert "web1: migrated from n1 to n2" in world.kvmha("n2", "migrate web1 n2").out
    world.settle()
    assert (world.guests.failed_nodes, invariants.find_places(world)["web1"]) == ({"n1"}, "n2")


@pytest.mark.parametrize("line", ["migrate db1 n3", "migrate db1 n3 --cold"])
def test_the_constraint_of_a_dead_move_goes_at_once_with_all_its_settings(line):
    world = clusters.three_nodes()
    before = find_root(world).find(".//primitive[@id='db1']")
    settings = [dict(each.attrib) for each in before.iter()]
    world.guests.allow("db1", *[invariants.END] * ("cold" in line))
    with held(world, line, "cibadmin --patch", "crm_mon") as command:
        command.command.end()
    timers.wait_for_watch(world)
    timers.wait_for_watch(world)
    assert invariants.find_leftovers(world) == []
    assert [dict(each.attrib) for each in find_root(world).find(".//primitive[@id='db1']").iter()] == settings
