"""What is played of Pacemaker and corosync, beside their real programs and beside what real clusters have written."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from kvmha.tools.corosync import corosync_quorumtool
from kvmha.tools.pacemaker import cib as product_cib
from kvmha.tools.pacemaker import crm_attribute
from tests.contract import test_quorum
from tests.sim import clusters, invariants
from tests.sim.tools import real_pacemaker
from tests.sim.tools.cib import DONE, Cib, format_element, parse
from tests.sim.tools.controller import plan
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.executor import Result, find_unreloadable
from tests.sim.tools.pacemaker import Pacemaker

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

RECORDED = Path(__file__).parents[2] / "contract/recorded"
STATES = ("in_ccm", "crmd", "join", "expected")


def recorded(name):
    return Cib((RECORDED / "pacemaker-2.1.5" / name).read_text())


def cib_of(world, node="n1"):
    return world.nodes[node].part(Pacemaker).partition.cib


def describe_node(cib, name):
    state = cib.node_state(name)
    return [state.get(key) for key in STATES], [child.tag for child in state if child.tag == "lrm"]


def test_a_member_a_lost_node_and_a_fenced_node_look_as_in_a_real_cluster():
    world = clusters.three_nodes()
    lost = recorded("cluster/node-lost.cib.xml")
    fenced = recorded("incident/after.cib.xml")
    assert describe_node(cib_of(world), "n1") == describe_node(lost, "n1")
    world.nodes["n2"].is_broken = True
    invariants.cut_power(world, world.nodes["n2"])
    world.wait_until(lambda: cib_of(world).node_state("n2").get("in_ccm") == "false", 60)
    assert describe_node(cib_of(world), "n2") == describe_node(lost, "n2")
    world.settle()
    assert describe_node(cib_of(world), "n2") == describe_node(fenced, "n2")


def test_a_result_is_recorded_as_the_real_controller_has_recorded_it():
    real = recorded("incident/before.cib.xml")
    played = recorded("incident/before.cib.xml")
    history = real.find_history("n2", "web2")
    for node in ("n1", "n2", "n3"):
        played.forget(node, "web2")
    own = {"crm-debug-origin", "transition-key", "transition-magic", "exec-time", "queue-time", "op-force-restart"}
    entries = [dict(entry.attrib) for entry in history if entry.get("operation_key") != "web2_monitor_0"]
    assert {entry["id"] for entry in entries} == {"web2_last_0", "web2_monitor_10000"}
    synapses = plan(played.text_to_read, ())[1]
    for entry in entries:
        (action,) = (each.action for each in synapses if each.element.get("operation_key") == entry["operation_key"])
        action = type(action)("n2", "web2", action.agent, action.task, action.attributes)
        result = Result(int(entry["call-id"]), int(entry["last-rc-change"]), 0, DONE)
        played.record(action, result, find_unreloadable("VirtualDomain"))
        written = played.find_history("n2", "web2").find(f"*[@id='{entry['id']}']").attrib
        assert {key: written.get(key) for key in entry.keys() - own} == {key: entry[key] for key in entry.keys() - own}


def ask_real(world, *argv, given=""):
    """Return the real program's exit code, output and CIB, for the CIB of the simulated cluster."""
    code, out, _errors, files = real_pacemaker.ask(argv, cib_of(world).text, given=given)
    return code, out, Cib(files.get(real_pacemaker.CIB, cib_of(world).text))


@pytest.mark.parametrize(
    "options",
    [
        "",
        "--no-children",
        "--scope status",
        "--scope constraints",
        "--xpath //primitive[@id='db1']",
        "--xpath //none",
        "--xpath //node",
    ],
)
def test_cibadmin_answers_a_query(options):
    world = clusters.three_nodes()
    argv = ("cibadmin", "--query", *options.split())
    played = world.run("n1", *argv)
    (code, out, _cib) = ask_real(world, *argv)
    assert (played.rc, played.out and format_element(parse(played.out))) == (code, out and format_element(parse(out)))


def test_crm_attribute_sets_reads_and_deletes():
    world = clusters.three_nodes()
    attribute = crm_attribute.Attribute("--node", "n2", "--name", "x", "--lifetime", "reboot")
    read = attribute.read_argv()
    for argv in (read, attribute.write_argv("7"), read, attribute.write_argv(""), read):
        code, out, real = ask_real(world, *argv)
        played = world.run("n1", *argv)
        assert (played.rc, played.out) == (code, out if "--query" in argv else "")
        assert cib_of(world).attributes("n2") == real.attributes("n2")


@pytest.mark.parametrize("kind", ["good", "for an older version", "against the schema"])
def test_a_patch_is_taken_or_refused(kind, tmp_path):
    world = clusters.three_nodes()
    before = cib_of(world).text
    root = product_cib.parse_tree(cib_of(world).text)
    root.attrib.update({"epoch": str(int(root.get("epoch")) + 1), "num_updates": "0"})
    root.find(".//primitive[@id='db1']").set("colour" if kind == "against the schema" else "description", "blue")
    paths = [str(tmp_path / name) for name in ("before", "after")]
    for path, text in zip(paths, (before, product_cib.format_tree(root))):
        Path(path).write_text(text)
        world.nodes["n1"].files.put(path, text)
    diff = ("crm_diff", "--original", paths[0], "--new", paths[1])
    patch = ("cibadmin", "--patch", "--xml-pipe")
    real_diff = ask_real(world, *diff)
    played_diff = world.run("n1", *diff)
    if kind == "for an older version":
        cib_of(world).touch()
    code, _out, real = ask_real(world, *patch, given=real_diff[1])
    assert (played_diff.rc, world.run("n1", *patch, given=played_diff.out).rc) == (real_diff[0], code)
    assert (code == 0) == (kind == "good")
    assert format_element(cib_of(world).root[0]) == format_element(real.root[0])


def test_quorumtool_prints_what_the_real_one_does():
    world = clusters.three_nodes()
    played = world.run("n1", *corosync_quorumtool.ARGV).out
    real = (RECORDED / "corosync-3.1.7/quorumtool").read_text()
    assert corosync_quorumtool.parse(played) == corosync_quorumtool.parse(real)
    assert world.run("n1", "corosync-quorumtool", "-l").out == real[real.index("\nMembership information") :]


@pytest.mark.system
@pytest.mark.parametrize("is_cold", [False, True], ids=["split", "booted apart"])
@pytest.mark.parametrize("count", [2, 3])
def test_quorum_is_that_of_votequorum(count, is_cold, tmp_path):
    if not shutil.which("corosync-vqsim"):
        pytest.skip("corosync-vqsim is not installed")
    world = clusters.empty_nodes(count)
    conf = world.nodes["n1"].files.read("/etc/corosync/corosync.conf").decode()
    options = {
        name: value == "1" for name, value in re.findall(r"^\s*(two_node|wait_for_all): (\d)", conf, re.MULTILINE)
    }
    for node in world.nodes.values():
        node.part(Pacemaker).power_off()
        if is_cold:
            node.part(Corosync).stop()
    world.cut_off(world.nodes["n1"])
    for node in world.nodes.values():
        node.part(Corosync).start()
    world.settle()
    played = {number: int(node.part(Corosync).is_quorate) for number, node in enumerate(world.nodes.values(), 1)}
    parts = [[1], list(range(2, count + 1))]
    assert played == test_quorum.simulated(tmp_path, [1] * count, options, parts, is_cold=is_cold)


@pytest.mark.parametrize("mistake", ["", "<nonsense/>"])
def test_the_scheduler_answers_the_same_without_its_schema(mistake):
    given = cib_of(clusters.three_nodes()).text.replace("<resources>", f"<resources>{mistake}")
    argv = ("crm_simulate", "--simulate", "--xml-pipe", "--node-fail=n1", "--save-graph=graph.xml", "--output-as=xml")
    answer = real_pacemaker.simulate(argv, given)
    assert (answer, answer[0] != 0) == (real_pacemaker.ask(argv, "", given=given), bool(mistake))
