"""The status of the pair of getting started is short, and ordinary work gives it nothing to complain of."""

from __future__ import annotations

import json

from kvmha.policy.fencing import survivor
from kvmha.store.files import POOL_SAMPLES
from kvmha.tools.pacemaker.cib import editor
from tests.sim import pair
from tests.sim.guests import STOP
from tests.sim.test_dead_links import linked_pair
from tests.sim.test_status import Status, run
from tests.sim.tools import timers
from tests.sim.verbs.adopt import adopted


def find_point(world, name):
    (point,) = (each for each in Status(world).values["points"] if each["name"] == name)
    return point


def test_the_healthy_pair_fits_80_by_24_with_one_line_for_each_point(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    world = linked_pair(True)
    text = world.kvmha("n1", "status", rc=0).out
    # The command and the next prompt take a line each.
    assert len(text.splitlines()) <= 22, text
    assert max(map(len, text.splitlines())) <= 80
    assert "..." not in text
    points = Status(world).values["points"]
    assert len(text.split("\n\n")[1].splitlines()) == len(points)
    assert [point for point in points if point["remedies"] or "cluster.yaml" in point["said"]] == []


def test_a_pause_a_stop_and_a_start_turn_nothing_amber():
    world = linked_pair(True)
    world.kvmha("n1", "guest pause web1", rc=0)
    world.sleep(30)
    assert Status(world).amiss == []
    world.kvmha("n1", "guest resume web1", rc=0)
    world.sleep(30)
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    assert Status(world).amiss == []
    released = []

    def hold_start(_process, name):
        if name.startswith("libvirt on n1: create"):
            world.on_step = None
            world.wait_until(lambda: released)

    world.on_step = hold_start
    command = world.start("n1", "kvmha", "guest", "start", "web1")
    assert world.wait_until(lambda: world.on_step is None, 60)
    status = Status(world)
    released.append(True)
    assert (status.guests["web1"]["run_state"], status.amiss) == ("starting", [])
    assert world.finish(command).rc == 0
    assert Status(world).amiss == []


def test_a_person_is_asked_to_set_the_survivor_only_where_no_timer_does():
    world = timers.stop(linked_pair(True), survivor.TIMER)
    world.kvmha("n1", "migrate web1 n2", rc=0)
    run(world, "n1", "crm_attribute", "--name", "priority-fencing-delay", "--update", "0")
    point = find_point(world, "split")
    assert (point["level"], point["remedies"]) == ("well", [])
    assert point["said"].endswith("its delay is about to be set")
    run(world, "n1", "systemctl", "disable", "--now", survivor.TIMER)
    point = find_point(world, "split")
    assert point["level"] == "reduced"
    run(world, "n1", *point["remedies"][0]["words"])
    assert find_point(world, "split")["said"].endswith(", and will")


def test_a_pool_is_measured_before_it_has_a_disk():
    world = pair.empty_pair()
    run(world, "n1", "rm", "-f", POOL_SAMPLES.path)
    world.sleep(70)
    assert [(pool["name"], pool["level"]) for pool in Status(world).values["pools"]] == [
        ("fast", "well"),
        ("slow", "well"),
    ]


def test_the_check_asks_the_other_node_and_says_if_ssh_does_not_reach_it():
    world = linked_pair(True)
    run(world, "n2", "systemctl", "enable", "libvirt-guests.service")
    findings = json.loads(world.kvmha("n1", "cluster check --live --json", rc=1).out)["findings"]
    assert [each["subjects"] for each in findings if each["rule"] == "libvirt-guests"] == [["n2"]]
    run(world, "n2", "systemctl", "disable", "libvirt-guests.service")
    world.kvmha("n1", "cluster check --live", rc=0)
    world.nodes["n1"].missing_programs = {"ssh"}
    assert "n2: cannot reach the node" in world.kvmha("n1", "cluster check --live", rc=0).out
    world.nodes["n1"].missing_programs = set()


def test_nobody_has_to_declare_the_memory_that_the_nodes_report():
    """As in a cluster that pcs has built. Each node has 64 GiB."""

    def remove_memory(root):
        settings = "//nvpair[@name='placement-strategy' or @name='kvmha-description']"
        for element in root.xpath(f"//nodes//utilization | {settings}"):
            editor.remove(element)

    world = adopted()
    pair.edit_cib(world, remove_memory)
    for name in world.nodes:
        run(world, name, "rm", "-f", "/etc/kvmha/cluster.yaml")
        world.kvmha(name, "cluster facts --publish", rc=0)
    assert (find_point(world, "room")["level"], find_point(world, "room")["remedy"]) == ("well", "")
    assert {node["memory_mib"] for node in Status(world).values["room"]} == {62 * 1024}
    gates = json.loads(world.kvmha("n1", "drill plan power-cut --node n2 --json").out)["gates"]
    assert [gate["is_open"] for gate in gates if gate["name"] == "room"] == [True]
    run(world, "n3", "crm_attribute", "--node", "n3", "--utilization", "--name", "hv_memory", "--update", "512")
    assert [node["memory_mib"] for node in Status(world).values["room"]] == [62 * 1024, 62 * 1024, 512]
