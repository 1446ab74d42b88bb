"""Stale history is forgotten without an election, and the repair comes to an end.

The invariants fail a test as soon as a guest's QEMU ends without an order.
"""

from __future__ import annotations

import copy
import json

from kvmha.features.reconcile import history
from kvmha.tools.pacemaker import cib, first_cib, last_failures, promotion_constraints
from kvmha.tools.pacemaker.cib import history_marks, stale_history
from kvmha.tools.pacemaker.last_failures import LastFailures
from tests.sim import clusters, invariants
from tests.sim.guests import END
from tests.sim.moments import held
from tests.sim.tools import controller, timers
from tests.sim.tools.cib import FOLDER, Cib
from tests.sim.tools.elections import list_elections
from tests.sim.verbs.cluster import DESCRIPTION, bare_hosts
from tests.sim.verbs.guests import find_root
from tests.sim.verbs.pair import pair

MAINTENANCE = "crm_attribute --type crm_config --name maintenance-mode --update"


def run(world, line, *words):
    done = world.run("n1", *line.split(), *words)
    assert done.rc == 0, done.err
    world.settle()


def watch(world, *nodes):
    for node in nodes:
        world.kvmha(node, "cluster watch", rc=0)
        world.settle()


def probed():
    """Return a cluster where a probe has found db1 running on n2."""
    world = timers.stop(clusters.three_nodes())
    run(world, "crm_resource --refresh --resource db1")
    assert stale_history.list_probe_copies(find_root(world))
    return world


def assert_clean(world):
    root = find_root(world)
    assert stale_history.list_probe_copies(root) == []
    assert root.findall(".//lrm_rsc_op[@operation='migrate_to']") == []
    assert history_marks.find_all(root) == []
    assert last_failures.list_counts(root) == set()


def test_an_election_brings_no_cleared_entry_back():
    world = probed()
    watch(world, "n2")
    assert list_elections(world) == []
    run(world, "cibadmin --modify --scope nodes --xml-text", '<node id="1" description="upper"/>')
    assert len(list_elections(world)) == 1
    assert_clean(world)
    status = copy.deepcopy(find_root(world).find("status"))
    for state in status:
        state.set("expected", "down")
    assert sorted(promotion_constraints.parse_absent_nodes(cib.format_tree(status), "db1")) == ["n1", "n3"]
    world.kvmha("n1", "guest set db1 downtime_limit=500", rc=0)
    world.settle()


def test_the_fail_count_moves_no_guest_with_a_threshold_of_one():
    world = probed()
    run(world, "crm_attribute --type rsc_defaults --node n1 --name migration-threshold --update 1")
    watch(world, "n2")
    assert_clean(world)
    assert invariants.find_places(world)["db1"] == "n2"


def test_the_fail_count_is_no_failure_for_a_command():
    world = timers.stop(clusters.three_nodes())
    name = f"fail-count-db1{last_failures.COUNT_SUFFIX}"
    run(world, f"crm_attribute --node n2 --name {name} --lifetime reboot --update={last_failures.COUNT}")
    assert json.loads(world.kvmha("n1", "guest start db1 --json", rc=0).out)["result"] == "unchanged"


def test_the_history_of_a_pair_on_drbd_is_forgotten():
    world = timers.stop(pair())
    world.kvmha("n1", "migrate web1 n2", rc=0)
    assert_clean(world)
    run(world, "crm_resource --refresh --resource drbd-web1-vda --node n1")
    watch(world, "n1")
    assert_clean(world)
    assert list_elections(world) == []


def test_a_guest_that_has_gone_and_come_back_keeps_its_process(monkeypatch, mocker):
    world = timers.stop(clusters.three_nodes())
    with monkeypatch.context() as unwatched:
        unwatched.setattr(history, "forget_migrations", lambda _context: True)
        for node in ("n3", "n2"):
            location = f'<rsc_location id="by-hand" rsc="db1" node="{node}" score="INFINITY"/>'
            run(world, "cibadmin --modify --allow-create --scope constraints --xml-text", location)
    assert len(find_root(world).findall(".//lrm_rsc_op[@operation='migrate_to']")) == 2
    processes = invariants.find_qemus(world)
    plan = mocker.spy(controller, "plan")
    watch(world, "n2", "n3", "n2", "n2")
    planned = {synapse.task for _settings, synapses in plan.spy_return_list for synapse in synapses}
    assert "monitor" in planned
    # Nothing relies on a probe whose result aborts the transition.
    assert planned.isdisjoint({"start", "stop"})
    assert invariants.find_qemus(world) == processes
    assert_clean(world)
    assert list_elections(world) == []


def test_in_maintenance_the_watch_waits_and_a_change_warns_of_the_restart_that_follows():
    world = probed()
    (process,) = (each for each in invariants.find_qemus(world) if each.name == "db1")
    run(world, "crm_attribute --type crm_config --name dc-version --update 3.0.0")
    run(world, MAINTENANCE, "true")
    watch(world, "n2")
    assert "will restart it" in world.kvmha("n1", "guest set db1 downtime_limit=500", rc=0).err
    world.settle()
    assert process in invariants.find_qemus(world)
    world.guests.allow("db1", END)
    run(world, MAINTENANCE, "false")
    assert process not in invariants.find_qemus(world)
    assert list_elections(world) == []


def test_a_change_that_would_restart_a_managed_guest_is_refused(monkeypatch):
    world = probed()
    run(world, "crm_attribute --type crm_config --name dc-version --update 3.0.0")
    with monkeypatch.context() as patch:
        patch.setattr(LastFailures, "select_clearable", lambda *_arguments: [])
        assert "would restart it" in world.kvmha("n1", "guest set db1 downtime_limit=500", rc=2).err


def test_a_repair_that_does_not_help_is_given_up(monkeypatch):
    world = probed()
    monkeypatch.setattr(Cib, "forget", lambda *_entry: None)
    watch(world, *["n2"] * history.ATTEMPTS)
    before = cib.format_tree(find_root(world))
    watch(world, "n2")
    assert stale_history.list_probe_copies(find_root(world))
    assert cib.format_tree(find_root(world)) == before


def test_the_watch_removes_what_a_killed_repair_has_left():
    world = probed()
    with held(world, "guest set db1 downtime_limit=500", "cibadmin --patch", "cibadmin --query") as command:
        command.command.end()
    assert history_marks.find_all(find_root(world))
    world.sleep(history_marks.LIFETIME_S + 1)
    watch(world, "n2")
    assert_clean(world)


def test_a_new_cluster_is_never_without_a_fence_device():
    world = bare_hosts()
    files = world.nodes["n1"].files
    assert world.run("n1", "mkdir", "-p", FOLDER).rc == 0
    world.kvmha("n1", f"cluster setup {DESCRIPTION}", rc=0)
    for number in range(int(files.read(f"{FOLDER}/cib.last"))):
        assert b'class="stonith"' in files.read(f"{FOLDER}/cib-{number}.raw")
    assert first_cib.ID not in cib.format_tree(find_root(world))


def test_a_monitor_whose_first_result_was_a_remark_runs_again_after_maintenance():
    world = timers.stop(clusters.three_nodes())
    run(world, "kvmha guest pause db1")
    run(world, "crm_resource --refresh --resource db1")
    (partition,) = invariants.find_partitions(world)
    begun = partition.cib.find_history("n2", "db1").findall("lrm_rsc_op[@rc-code='193']")
    assert begun
    run(world, MAINTENANCE, "true")
    # The real cancel leaves the record of a monitor that has had no good result (tests/lab/test_health.py).
    partition.cib.find_history("n2", "db1").extend(begun)
    partition.cib.touch()
    watch(world, "n2")
    run(world, MAINTENANCE, "false")
    watch(world, "n2")
    assert "db1" in [call.action.resource for call in partition.find_member("n2").executor.recurring]
