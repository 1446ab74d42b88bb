"""VirtualDomain is killed at every step of every action, and what a cluster does then starts no second copy.

The test calls the agent in Pacemaker's place, to try orders which Pacemaker takes only rarely. The guest has
no disk: no lock of an image stands between a wrong answer of the agent and a double run.
"""

from __future__ import annotations

import itertools

import pytest

from kvmha.ocf import codes
from kvmha.resources.virtual_domain import started_domains
from tests.sim import clusters, invariants
from tests.sim.tools import libvirt, qemu
from tests.sim.tools.libvirtd import Libvirtd
from tests.sim.violation import Violation

CONFIG = "/etc/kvmha/web1.xml"
NODES = ("n1", "n2")

NOTE = f"{started_domains.FOLDER}/web1"

XML = clusters.DOMAIN.format(name="web1", uuid="3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01", disks="")

DELAYS = {"before-the-step": None, "within-the-step": 0.01}
"""Seconds from the beginning of a step to the kill. Within a step libvirt goes on with what it was asked for."""


@clusters.stored
def slow_libvirts():
    """Return a cluster whose libvirts take their time until they list a guest that starts."""
    world = clusters.empty_nodes()
    for name in NODES:
        world.nodes[name].files.put(CONFIG, XML)
        world.nodes[name].part(Libvirtd).read_s = 1.5
    world.watchers = [invariants.check_single_copies]
    return world


def call(world, node, action, *, killed_at=0, delay=None):
    """Return the exit code of an action, or None if it was killed; check one that says that the guest is absent."""
    parameters = {"config": CONFIG, "CRM_meta_timeout": "60000", "CRM_meta_on_node": node, "CRM_meta_interval": "0"}
    parameters |= {"CRM_meta_migrate_source": "n1", "CRM_meta_migrate_target": "n2"} if "migrate" in action else {}
    env = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()} | {"OCF_RESOURCE_INSTANCE": "web1"}
    agent = world.start(node, "VirtualDomain", action, env=env)
    steps = itertools.count(1)

    def kill(process, name):
        if process is agent and next(steps) == killed_at:
            world.note(f"FAULT: kill at {name}")
            agent.end() if delay is None else world.after(delay, agent.end)

    world.on_step = kill
    code = world.finish(agent).rc
    world.on_step, agent_steps = None, next(steps) - 1
    world.note(f"{node}: {action}: {code}")
    if (action, code) in (("stop", codes.SUCCESS), ("monitor", codes.NOT_RUNNING)):
        there = world.nodes[node]
        assert not qemu.running(there), f"claims absence:\n{world.story()}"
        assert not there.part(Libvirtd).requests, f"claims absence before a start:\n{world.story()}"
    return None if 0 < killed_at <= agent_steps else code


def succeed(world, node, action):
    assert call(world, node, action) == codes.SUCCESS, world.story()


def recover(world, order, start_on, *, probes):
    """Do what Pacemaker does after a failure: look, stop the guest where it may be, and start it once."""
    for node in [node for node in order if not probes or call(world, node, "monitor") != codes.NOT_RUNNING]:
        succeed(world, node, "stop")
    succeed(world, start_on, "start")
    world.sleep(20.0)
    assert invariants.find_places(world) == {"web1": start_on}, world.story()


SCENES = {
    "start": ((), "n1", ("n1",)),
    "stop": (("start",), "n1", ("n1",)),
    "migrate_to": (("start",), "n1", ("n2", "n1")),
    "migrate_from": (("start", "migrate_to"), "n2", ("n1", "n2")),
}
"""By the action that dies: the actions on n1 before it, its node, and the order in which Pacemaker stops afterwards."""


def sweep(action, delay, finish):
    """Kill an action at its first step, at its second, and so on; ``finish(world, order)`` follows each time."""
    earlier, node, order = SCENES[action]
    for number in itertools.count(1):
        world = slow_libvirts()
        try:
            for each in earlier:
                succeed(world, "n1", each)
            if call(world, node, action, killed_at=number, delay=delay) is not None:
                assert number > 1, "the action makes no step"
                return
            world.sleep(0.1)
            finish(world, order)
        except Violation as violation:
            pytest.fail(f"{violation}\n{world.story()}")
        finally:
            world.close()


each_kill = pytest.mark.parametrize(
    ("action", "delay"),
    [pytest.param(action, delay, id=f"{action}-{name}") for action in SCENES for name, delay in DELAYS.items()],
)


@pytest.mark.parametrize("start_on", NODES)
@pytest.mark.parametrize("probes", [False, True], ids=["stops", "probes-and-stops"])
@each_kill
def test_an_agent_that_dies_leaves_one_running_guest(action, delay, probes, start_on):
    sweep(action, delay, lambda world, order: recover(world, order, start_on, probes=probes))


@each_kill
def test_a_stop_on_both_nodes_after_that_is_the_end_of_it(action, delay):
    def finish(world, order):
        for node in dict.fromkeys((*order, *NODES)):
            succeed(world, node, "stop")
        world.sleep(20.0)
        assert not invariants.find_qemus(world), world.story()

    sweep(action, delay, finish)


@each_kill
def test_a_stop_that_dies_as_well_is_made_up_for_by_the_next(action, delay):
    def finish(world, order):
        for number in (1, 2, 4, 6):
            call(world, order[0], "stop", killed_at=number, delay=0.01)
        recover(world, order, "n2", probes=False)

    sweep(action, delay, finish)


@pytest.mark.parametrize("delay", DELAYS.values(), ids=DELAYS)
def test_after_a_killed_start_a_stop_needs_no_definition_and_leaves_no_note(delay):
    def finish(world, _order):
        files = world.nodes["n1"].files
        is_noted = files.find(NOTE)
        files.remove(CONFIG)
        if is_noted:
            succeed(world, "n1", "stop")
        files.put(CONFIG, XML)
        succeed(world, "n1", "stop")
        assert not files.find(NOTE)
        succeed(world, "n1", "start")
        assert b"starting=1" not in files.read(NOTE)
        succeed(world, "n1", "monitor")

    sweep("start", delay, finish)


def test_without_libvirt_nobody_knows_what_a_killed_start_has_asked_for(monkeypatch):
    doubts = set()

    def ask_while_libvirt_hangs(world):
        with monkeypatch.context() as patch:
            patch.setattr(libvirt, "open", lambda *_arguments: world.sleep(3600.0))
            return call(world, "n1", "monitor"), call(world, "n1", "stop")

    def finish(world, order):
        if requests := world.nodes["n1"].part(Libvirtd).requests:
            requests.clear()
            doubts.add(ask_while_libvirt_hangs(world))
        recover(world, order, "n1", probes=True)

    sweep("start", DELAYS["within-the-step"], finish)
    assert doubts == {(codes.ERR_GENERIC, codes.ERR_GENERIC)}
    assert ask_while_libvirt_hangs(slow_libvirts()) == (codes.NOT_RUNNING, codes.SUCCESS)


def test_the_sweep_sees_a_copy_that_runs_twice():
    world = slow_libvirts()
    succeed(world, "n1", "start")
    world.nodes["n2"].spawn(("by hand",), play=lambda _process: libvirt.open("qemu:///system").createXML(XML) and 0)
    with pytest.raises(Violation, match="no guest runs twice"):
        world.settle()
    world.close()


def test_the_sweep_sees_a_stop_that_lies(monkeypatch):
    world = slow_libvirts()
    succeed(world, "n1", "start")
    monkeypatch.setattr("kvmha.resources.virtual_domain.stopping.stop.GuestStop.run", lambda _self: None)
    with pytest.raises(AssertionError, match="claims absence"):
        call(world, "n1", "stop")
