"""Remedies: the operator notices each kind of wrong remedy, and the right ones lead to "well"."""

from __future__ import annotations

import json

import pytest

from kvmha.errors import UserError
from kvmha.nodes import lock
from kvmha.policy.cluster.stopped_resources import AFTER_DELAY
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise, remedies_of
from kvmha.tools.pacemaker.cib.editor import find_element, set_value
from tests.sim import clusters, faults, invariants, pace, pair, remedies, stories
from tests.sim.guests import END, REWIND, STOP
from tests.sim.refusals import assert_run_refused, kill_before
from tests.sim.verbs.guests import edited_by_virsh
from tests.sim.verbs.sites import switched
from tests.sim.violation import Violation

WRONG = {
    "n2# kvmha undrain n9: exit 2": advise("kvmha undrain n9", node="n2"),
    "kvmha undrain --now: exit 2": advise("kvmha undrain --now"),
    "is not well after its remedies: alerts: amiss": advise("kvmha guest list"),
}


@pytest.fixture(autouse=True)
def also_in_the_quick_run():
    remedies.is_checked = True


def let_status_advise(monkeypatch, remedy):
    point = Problem(code="alerts", level=REDUCED, said="amiss", remedy=remedy)
    monkeypatch.setattr("kvmha.actions.status.alert_status.gather_points", lambda *_: (point,))


@pytest.mark.parametrize("message", WRONG, ids=["refused", "mistyped", "useless"])
@pytest.mark.quick
def test_a_wrong_remedy_is_noticed(message, monkeypatch):
    let_status_advise(monkeypatch, WRONG[message])
    with pytest.raises(Violation, match=f"^Remedies: .*{message}"):
        remedies.check_status(clusters.three_nodes(), is_whole=True)


def test_a_remedy_that_needs_the_lost_node_fails_its_story(monkeypatch):
    let_status_advise(monkeypatch, advise("kvmha guest list", node="n3"))
    world = clusters.three_nodes()
    faults.inject(world, faults.POWER, world.nodes["n3"])
    with pytest.raises(Violation, match=r"^Remedies: n3# kvmha guest list: n3 is off"):
        stories.end(world)
    world.close()


def test_a_fault_that_status_does_not_show_excuses_only_what_fails_for_it(monkeypatch):
    world = clusters.three_nodes()
    faults.inject(world, faults.MIGRATION_PORTS, world.nodes["n1"])
    with monkeypatch.context() as patch:
        let_status_advise(patch, advise("kvmha migrate web1 n3"))
        remedies.check_status(world, is_whole=False)
        assert remedies.counts["excused by a firewall"] == 1
        let_status_advise(patch, advise("kvmha migrate web1 n9"))
        with pytest.raises(Violation, match="kvmha migrate web1 n9: exit 2"):
            remedies.check_status(world, is_whole=False)


def test_a_fault_that_status_shows_excuses_nothing(monkeypatch):
    world = clusters.three_nodes()
    for node in world.nodes.values():
        faults.inject(world, faults.LATE_SHARE, node)
    with monkeypatch.context() as patch:
        let_status_advise(patch, advise("kvmha disk add web1 8M pool=one"))
        with pytest.raises(Violation, match="kvmha disk add web1 8M pool=one: exit 2"):
            remedies.check_status(world, is_whole=False)


@pytest.mark.parametrize("node", ["n3", "n2"], ids=["its host", "another host"])
def test_a_death_after_the_advice_excuses_only_what_is_withdrawn_or_works_later(node, monkeypatch):
    world = clusters.three_nodes()
    world.kvmha("n1", "drain n3", rc=0)
    status = remedies.Adviser(world, "n1")
    remedy = status.remedies[0].replace(node="n3") if node == "n3" else remedies_of(advise("kvmha undrain n9"))[0]
    faults.inject(world, faults.POWER, world.nodes[node])
    with monkeypatch.context() as patch:
        let_status_advise(patch, advise("kvmha undrain n9"))
        with pytest.raises(remedies.HiddenFaultError if node == "n3" else Violation):
            remedies.type_remedy(world, remedy, status)


def test_a_refusal_whose_remedy_is_refused_fails_its_story(monkeypatch):
    def refuse(*_arguments, **_options):
        raise UserError("not now", advise("kvmha undrain n9"))

    monkeypatch.setattr("kvmha.cli.monitoring.status.gather_status", refuse)
    with pytest.raises(Violation, match=r"^Remedies: n2# kvmha undrain n9: exit 2"):
        assert_run_refused(clusters.three_nodes(), "status", "not now", node="n2")


def test_the_remedy_of_a_refusal_that_ssh_relays_is_typed_where_it_is_read(monkeypatch):
    def refuse(*_arguments, **_options):
        raise UserError("not now", advise("kvmha undrain n9"))

    monkeypatch.setattr("kvmha.features.snapshots.new_snapshot.snapshot_guest", refuse)
    with pytest.raises(Violation, match=r"^Remedies: n3# kvmha undrain n9: exit 2"):
        assert_run_refused(clusters.three_nodes(), "snapshot create db1", "not now", node="n3")


def test_the_operator_leaves_the_story_as_it_is():
    world = clusters.three_nodes()
    world.kvmha("n1", "drain n3", rc=0)
    typed = remedies.counts["typed"]
    remedies.check_status(world, is_whole=True)
    assert remedies.counts["typed"] > typed
    assert invariants.find_leftovers(world) == ["standby of n3"]


def test_the_remedy_for_a_host_without_mains_starts_its_guest():
    world = pair.pair()
    faults.inject(world, faults.MAINS, world.nodes["n1"])
    remedies.Operator(world, is_whole=False).follow_status("n2")
    assert invariants.find_places(world) == {"web1": "n2"}


def test_an_interrupted_restore_goes_on_with_its_own_snapshot_once_there_is_quorum():
    world = clusters.three_nodes()
    world.guests.allow("db1", END, REWIND)
    world.kvmha("n2", "snapshot create db1", rc=0)
    kill_before(world, "snapshot restore db1 --confirm db1", "cibadmin --patch", "qemu-img", node="n2")
    assert invariants.find_leftovers(world) == ["db1 is kept stopped"]
    faults.inject(world, faults.QUORUM, world.nodes["n3"])
    remedies.check_status(world, is_whole=False)
    faults.end_all(world)
    remedies.type_first(world, "n1", "unfinished")
    assert "db1" in invariants.find_places(world)


@pytest.mark.parametrize(
    ("name", "value", "condition"),
    [
        ("target-role", "Stopped", "once db1 runs or is stopped:"),
        ("is-managed", "false", "once the cluster manages db1 again:"),
    ],
)
def test_an_interrupted_move_is_advised_for_when_its_guest_can_be_found(name, value, condition):
    world = pace.slow_down(clusters.three_nodes(), "shutdown_s")
    world.guests.allow("db1", STOP)
    kill_before(world, "disk move db1 vda one", "blockCopy")
    pair.begin_edit(world, lambda root: set_value(root, find_element(root, "db1"), "meta_attributes", name, value))
    world.sleep(5)
    world.kvmha("n1", "disk move db1 vda one", rc=2)
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    (remedy,) = (each for point in points if point["name"] == "unfinished" for each in point["remedies"])
    assert (remedy["command"], remedy["condition"]) == ("kvmha disk move db1 vda one", condition)


def test_an_interrupted_move_goes_on_and_names_the_snapshots_that_stay_behind():
    world = clusters.three_nodes()
    world.kvmha("n2", "snapshot create db1", rc=0)
    assert_run_refused(world, "disk move db1 vda one", "has snapshots, which stay behind")
    kill_before(world, "disk move db1 vda one --override", "blockCopy")
    assert "has snapshots, which stay behind" in world.kvmha("n1", "disk move db1 vda one", rc=0).err


def test_a_lost_host_is_not_to_be_repaired_before_it_is_back():
    world = pair.pair()
    faults.inject(world, faults.POWER, world.nodes["n2"])
    world.settle()
    world.kvmha("n1", "disk add web1 8M pool=fast", rc=0)
    assert "kvmha pool repair n2" in world.kvmha("n1", "status --json").out
    remedies.check_status(world, is_whole=False)


def test_an_interrupted_move_is_not_to_go_on_without_the_replication_link():
    world = pair.pair()
    world.cut_path("drbd")
    assert "is unfinished" in world.kvmha("n1", "disk move web1 vda slow", rc=1).err
    remedies.check_status(world, is_whole=False)


def test_a_start_without_the_others_names_the_standby_of_the_last_host():
    world = clusters.three_nodes()
    world.kvmha("n1", "drain n3", rc=0)
    faults.inject(world, faults.QUORUM, world.nodes["n3"])
    world.settle()
    remedies.type_first(world, "n3", "nodes")
    assert invariants.find_places(world) == {"web1": "n3", "db1": "n3"}


def test_a_start_without_the_others_waits_for_the_revert_of_a_lost_drill():
    world = clusters.three_nodes()
    node = world.nodes["n3"]

    def try_to_revert(_process):
        with lock.try_to_hold(node.host):
            world.sleep(60)

    faults.inject(world, faults.QUORUM, node)
    world.settle()
    node.spawn(["kvmha", "at-node", "drill-guard-runner", "{}"], play=try_to_revert)
    world.sleep(1)
    remedies.type_first(world, "n3", "nodes")
    assert invariants.find_places(world) == {"web1": "n3", "db1": "n3"}


def list_remedies(world, node, name):
    points = json.loads(world.kvmha(node, "status --json").out)["points"]
    return [remedy for point in points if point["name"] == name for remedy in remedies.parse_remedies(point)]


def test_without_quorum_an_edit_by_virsh_is_not_to_be_taken_yet():
    world = edited_by_virsh()
    node = world.nodes["n2"]
    faults.inject(world, faults.CUT, node)
    world.sleep(60)
    take, _drop = list_remedies(world, "n2", "guests here")
    assert (take.command, take.condition) == ("kvmha guest take db1", AFTER_DELAY)


def test_without_quorum_a_way_back_is_not_to_go_on_yet():
    world = switched()
    world.guests.allow("web1", END)
    kill_before(world, "site back web1", "cibadmin --patch", "libvirt on b1: suspend", node="b1")
    faults.inject(world, faults.CUT, world.nodes["b1"])
    world.sleep(60)
    conditions = {remedy.command: remedy.condition for remedy in list_remedies(world, "b2", "site")}
    assert conditions == {"kvmha site status": "", "kvmha site back web1": AFTER_DELAY}
