"""What Pacemaker's scheduler makes of guests with two DRBD disks, by the configuration that kvmha renders."""

from __future__ import annotations

import copy
import xml.etree.ElementTree as ET

import pytest

from kvmha.cluster.description import cluster_yaml, render
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import difference, editor, merge, resource_name
from tests.contract.test_drbd_constraints import HOST, STATE, Cluster, _tools  # noqa: F401

pytestmark = pytest.mark.pacemaker_tools

NODE = "  - {{name: n{0}, addresses: [10.77.0.1{0}], {1} fencing: {{agent: fence_ipmilan}}}}\n"

TO_N2 = '<rsc_location id="to-n2" rsc="db1" node="n2" score="INFINITY"/>'

MOVE = ("db1 migrate_to n1", "db1 migrate_from n2", "db1 stop n1")

KEY = "{number}:5:0:8b2f6a4e-0000-4000-8000-000000000000"


def describe(guests, *, memory="memory: 28000,", targets=("vda", "vdb")):
    """Return a pair whose guests, given with their fields, each have disks in two volume groups."""
    disks = [(f"{guest}-{target}", "ssd" if target == "vda" else "hdd") for guest in guests for target in targets]
    text = f"cluster: demo\nnodes:\n{NODE.format(1, memory)}{NODE.format(2, memory)}"
    text += 'replication: {version: "8.4"}\ndrbd:\n'
    for number, (name, group) in enumerate(disks):
        text += f"  - {{name: {name}, minor: {number}, disk: /dev/{group}/{name}, port: {7788 + number}}}\n"
    text += "guests:\n"
    for guest, fields in guests.items():
        text += f"  - {{name: {guest}, memory: 1024, disks: [{guest}-vda, {guest}-vdb], {fields}}}\n"
    return cluster_yaml.parse(text, "cluster.yaml")


class Pair(Cluster):
    """A described pair after a cold start; ``scores`` are those that are not the best, by node and disk."""

    def __init__(self, folder, described, scores=()):
        self.folder = folder
        self.path = folder / "running.xml"
        self.described = described
        states = ""
        for number in (1, 2):
            values = {disk.name: dict(scores).get((f"n{number}", disk.name), 10000) for disk in described.drbd}
            pairs = "".join(
                f'<nvpair id="n{number}-{name}" name="drbd-promotion-score-{name}" value="{value}"/>'
                for name, value in values.items()
                if value
            )
            states += STATE.format(number=number, name=f"n{number}", score=pairs)
        text = render.render_cib(described).replace("<status/>", f"<status>{states}</status>")
        self.path.write_text(text.replace("<cib ", '<cib have-quorum="1" dc-uuid="1" '))
        self.simulated(self.path, "--save-output", str(self.path))

    def changed(self, edit):
        """Return this cluster with a change of its CIB, on which it has not acted yet."""
        other = copy.copy(self)
        other.path = self.folder / "changed.xml"
        other.path.write_text(cib.load(self.path.read_text()).edited(edit).text)
        return other

    def then(self):
        """Return this cluster as the last transition has left it."""
        other = copy.copy(self)
        other.path = (self.folder / "next.xml").replace(self.folder / "then.xml")
        return other

    def moved(self, to, *words):
        return self.after(*words, edit=("crm_resource", "-r", "db1", "--move", "-N", to))


def set_score(node, disk, score):
    return ("crm_attribute", "-t", "status", "-N", node, "-n", f"drbd-promotion-score-{disk}", "-v", str(score))


def standby(node, value="on"):
    return ("crm_attribute", "-t", "nodes", "-N", node, "-n", "standby", "-v", value)


def on_drbd(transition):
    return [action for action in transition.actions if action.startswith("drbd-")]


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    return Pair(tmp_path_factory.mktemp("cib"), describe({"db1": "prefers: n1"}))


@pytest.mark.parametrize(
    ("scores", "node"),
    [
        ({}, "n1"),
        ({("n1", "db1-vda"): 0, ("n2", "db1-vda"): 1000}, "n2"),
        ({("n1", "db1-vdb"): 0, ("n2", "db1-vdb"): 1000}, "n2"),
        ({("n1", "db1-vda"): 0, ("n2", "db1-vdb"): 0}, None),
    ],
)
def test_a_guest_starts_where_all_its_disks_are_current(tmp_path, scores, node):
    assert Pair(tmp_path, describe({"db1": "prefers: n1"}), scores).where().get("db1") == node


def test_so_does_one_without_a_priority_on_nodes_without_sizes(tmp_path):
    assert "db1" in Pair(tmp_path, describe({"db1": "priority: 0"}, memory="")).where()


def test_a_guest_leaves_live_when_its_second_disk_fails(tmp_path):
    cluster = Pair(tmp_path, describe({"db1": "prefers: n1"}))
    assert cluster.after(edit=set_score("n1", "db1-vdb", 10)).of("db1") == list(MOVE)


def test_a_move_is_three_actions_of_the_guest(pair):
    assert pair.moved("n2").actions == list(MOVE)


def test_a_standby_migrates_all_guests_before_their_replicas_stop(tmp_path):
    guests = {"db1": "", "db2": "", "web1": "after: [db1]", "web2": "after: [db2, web1]"}
    cluster = Pair(tmp_path, describe({name: f"prefers: n1, {fields}" for name, fields in guests.items()}))
    leaving = cluster.on_standby("n1")
    assert {name: leaving.words[name] for name in guests} == dict.fromkeys(guests, "Migrate")
    for name in guests:
        order = leaving.of(name, f"drbd-{name}-vda", f"drbd-{name}-vdb")
        assert [action.split()[1] for action in order] == ["migrate_to", "migrate_from", "stop", "stop", "stop"]
        assert order[2] == f"{name} stop n1"
    assert cluster.then().after().actions == []


def of(root, node, name):
    return root.find(f"status/node_state[@uname='{node}']//lrm_resource[@id='{name}']")


def last(root, node, name):
    return of(root, node, name).find(f"lrm_rsc_op[@id='{name}_last_0']")


def record(root, actions, rc="0"):
    """Write the results of the actions of a move into a CIB."""
    digest = last(root, "n1", "db1").get("op-digest")
    for number, (name, task, node) in enumerate((action.split() for action in actions), start=100):
        for monitor in of(root, node, name).findall(f"lrm_rsc_op[@id='{name}_monitor_10000']"):
            of(root, node, name).remove(monitor)
        key = KEY.format(number=number)
        last(root, node, name).attrib.update(
            {"operation": task, "operation_key": f"{name}_{task}_0", "call-id": str(number), "rc-code": rc,
             "transition-key": key, "transition-magic": f"0:{rc};{key}", "op-digest": digest}
        )  # fmt: skip
        if task.startswith("migrate"):
            last(root, node, name).attrib.update({"migrate_source": "n1", "migrate_target": "n2"})


@pytest.mark.parametrize("done", [1, 2, 3])
@pytest.mark.parametrize(
    "why", [standby("n1"), ("cibadmin", "--create", "-o", "constraints", "-X", TO_N2)], ids=["standby", "move"]
)
def test_a_move_that_a_change_of_the_cluster_breaks_off_is_finished(pair, why, done):
    rest = pair.changed(lambda root: record(root, MOVE[:done])).after(edit=why)
    assert rest.of("db1") == list(MOVE[done:])
    assert all(action.endswith(" stop n1") for action in rest.actions[len(MOVE) - done :])


@pytest.mark.parametrize(
    "why",
    [(), standby("n1"), ("crm_attribute", "-t", "status", "-N", "n1", "-n", "shutdown", "-v", "1700000000")],
    ids=["nothing", "standby", "shutdown"],
)
def test_a_guest_whose_migration_has_failed_runs_on_and_keeps_its_replicas(pair, why):
    pair.moved("n2", "--op-fail", "db1_migrate_to_0@n1=1")
    blocked = pair.then().after(edit=why)
    assert (blocked.of("db1"), on_drbd(blocked), blocked.fenced) == ([], [], [])


def sort_as_crmsh(root, _wanted):
    constraints = root.find("configuration/constraints")
    constraints[:] = sorted(constraints.iterfind("*[@id]"), key=lambda each: each.get("id"))


def remove_and_apply(root, wanted):
    for order in root.findall(".//rsc_order[@first='web1']"):
        editor.remove(order)
    lacking = difference.compare(wanted.records, cib.read_records(root), (difference.ALL,)).to_do()
    merge.merge_differences(root, wanted.copy_tree(), lacking)


@pytest.mark.parametrize("edit", [sort_as_crmsh, remove_and_apply])
def test_so_does_it_after_its_orders_were_written_again(tmp_path, edit):
    cluster = Pair(tmp_path, describe({"web1": "prefers: n1"}))
    cluster = cluster.changed(lambda root: edit(root, cib.load(render.render_cib(cluster.described))))
    cluster.after("--op-fail", "web1_migrate_to_0@n1=1", edit=("crm_resource", "-r", "web1", "--move", "-N", "n2"))
    assert on_drbd(cluster.then().after(edit=standby("n1"))) == []


def test_the_constraints_of_a_renamed_guest_are_those_of_its_new_name():
    described = describe({"db1": ""})
    renamed = cib.load(render.render_cib(described)).edited(lambda root: resource_name.rename(root, "db1", "db9"))
    wanted = render.render_cib(described.replace(guests=(described.guests[0].replace(name="db9"),)))
    assert renamed.records.orders == cib.parse(wanted).orders


def test_the_replicas_of_such_a_guest_do_not_count_as_about_to_stop(pair):
    pair.moved("n2", "--op-fail", "db1_migrate_to_0@n1=1")
    assert crm_simulate.simulate(HOST, pair.then().path.read_text()).disruptions() == ()


def test_the_peer_leaves_and_returns_without_an_action_on_the_guests_node(tmp_path):
    cluster = Pair(tmp_path, describe({"db1": "prefers: n1", "web1": "prefers: n2"}))
    for node in ("n2", "n1"):
        cluster.on_standby(node)
        back = cluster.then().after(edit=standby(node, "off"))
        assert {action.partition(" ")[2] for action in back.actions} == {f"start {node}"}
        assert not back.of("db1", "web1")
        cluster = cluster.then()
    assert {action.partition(" ")[2] for action in cluster.on_standby("n1").actions} == {"stop n1"}


def test_a_lost_node_is_fenced_and_the_guest_starts_beside_replicas_that_stay(pair):
    lost = pair.after("--node-fail", "n1")
    assert (lost.fenced, lost.of("db1"), on_drbd(lost)) == (["n1"], ["db1 start n2"], [])


def test_the_most_important_guest_starts_first_and_waits_for_no_disk(tmp_path):
    guests = {f"g{number:02}": f"prefers: n{number % 2 + 1}, priority: 1" for number in range(5)}
    cluster = Pair(tmp_path, describe({**guests, "last": "prefers: n2, priority: 100"}))
    graph = tmp_path / "graph.xml"
    lost = cluster.after("--node-fail", "n2", "--save-graph", str(graph))
    assert lost.actions[0] == "last start n1"
    inputs = {
        synapse.find("action_set/*").get("operation_key"): [
            each.get("operation_key") for each in synapse.iterfind("inputs/trigger/*")
        ]
        for synapse in ET.parse(graph).getroot()
    }
    awaited = ["last_start_0"]
    for action in awaited:
        awaited += [each for each in inputs[action] if each not in awaited]
    assert any(action.startswith("stonith-n2") for action in awaited)
    assert [action for action in awaited if action.startswith("drbd-")] == []
    # A new score aborts the transition. Pacemaker runs its notifications all the same, before it plans again.
    assert [action for action in inputs if "notify" in (action or "")] == []


def test_a_guest_is_restarted_around_a_replica_that_fails_below_it(pair):
    failed = pair.after("--op-inject", "drbd-db1-vdb_monitor_10000@n1=1")
    assert failed.actions == ["db1 stop n1", "drbd-db1-vdb stop n1", "drbd-db1-vdb start n1", "db1 start n1"]


def test_the_replicas_of_a_stopped_guest_stop_with_their_node(pair):
    pair.after(edit=("crm_resource", "-r", "db1", "--meta", "-p", "target-role", "-v", "Stopped"))
    assert sorted(on_drbd(pair.then().on_standby("n1"))) == ["drbd-db1-vda stop n1", "drbd-db1-vdb stop n1"]


def test_a_replica_that_fails_on_the_peer_leaves_the_guest_alone(pair):
    failed = pair.after("--op-inject", "drbd-db1-vdb_monitor_10000@n2=1")
    assert failed.actions == ["drbd-db1-vdb stop n2", "drbd-db1-vdb start n2"]
