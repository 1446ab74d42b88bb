"""A guest that was started boots until it answers: the mark for status, and the line that ends its outage."""

from __future__ import annotations

import pytest

from kvmha.tools.systemd import cluster_log
from tests.sim import invariants
from tests.sim.test_dead_guests import with_agent, with_service
from tests.sim.test_needless_restarts import WEB, find
from tests.sim.tools.services import Services

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/resources/virtual_domain/")]


def list_events(world):
    lines = (
        cluster_log.LogLine(at=at, by=by, text=text) for node in world.nodes.values() for at, by, text, _ in node.log
    )
    events = sorted(filter(None, map(cluster_log.event_of, lines)), key=lambda event: event.at)
    return [event for event in events if event.subject == "shop"]


def list_booting(world):
    done = world.run("n1", "attrd_updater", "--query", "--all", "--name", "kvmha-booting")
    return "shop,service," in done.out


def list_watchers(world):
    processes = (process for node in world.nodes.values() for process in node.processes.values())
    return [process for process in processes if "wait-for-answer" in " ".join(process.argv)]


def fail_over(world, boot_s):
    """Cut the power of the node of shop; its service answers so long after its next start."""
    known = len(list_events(world))
    world.part(Services).down_until["shop"] = float("inf")
    invariants.cut_power(world, find(world, "shop").node)
    assert world.wait_until(lambda: len(list_events(world)) > known, 120)
    world.part(Services).down_until["shop"] = world.clock + boot_s
    world.sleep(5)
    assert list_booting(world)


def test_after_a_power_cut_a_guest_boots_until_its_service_answers():
    world = with_service()
    fail_over(world, 100)
    world.sleep(110)
    start, answer = list_events(world)[-2:]
    assert (start.awaited, answer.kind, answer.awaited) == ("service", cluster_log.ANSWERED, "service")
    assert answer.boot_s == pytest.approx(100, abs=3)
    assert (list_booting(world), list_watchers(world)) == (False, [])


@pytest.mark.parametrize("boot_s", [60, 165], ids=["the watcher is killed", "after boot_timeout"])
def test_the_monitor_ends_a_boot_that_the_watcher_has_left(boot_s):
    world = with_service()
    fail_over(world, boot_s)
    if boot_s < 150:
        (watcher,) = list_watchers(world)
        world.run(watcher.node.name, "kill", "-s", "KILL", str(watcher.pid))
    world.sleep(boot_s + 30)
    start, answer = list_events(world)[-2:]
    assert (start.kind, answer.kind) == (cluster_log.AGENT_STARTED, cluster_log.ANSWERED)
    assert boot_s <= answer.boot_s <= boot_s + 20
    assert (list_booting(world), list_watchers(world)) == (False, [])


def test_a_probe_that_has_never_answered_makes_no_outage():
    world = with_service()
    world.kvmha("n1", "guest set shop service.probe=http://10.77.0.15/", rc=0)
    fail_over(world, 0)
    world.sleep(160)
    assert list_events(world)[-1].kind == cluster_log.NOT_ASKED
    assert (list_booting(world), list_watchers(world)) == (False, [])
    world.kvmha("n1", f"guest set shop service.probe=http://{WEB}/", rc=0)
    world.sleep(30)
    assert list_events(world)[-1].kind == cluster_log.NOT_ASKED


def test_a_stop_ends_the_boot():
    world = with_service()
    fail_over(world, 100)
    world.kvmha("n1", "guest stop shop --force", rc=0)
    world.sleep(10)
    assert (list_booting(world), list_watchers(world)) == (False, [])
    assert list_events(world)[-1].kind == cluster_log.AGENT_STARTED


def test_without_a_probe_the_guest_agent_counts_and_without_that_nothing_is_awaited():
    world = with_agent()
    world.sleep(30)
    assert [event.awaited for event in list_events(world)] == ["guest agent", "guest agent"]
    others = [text for node in world.nodes.values() for _, by, text, _ in node.log if by == "VirtualDomain(web1)"]
    assert others
    assert not any("waiting for its" in text for text in others)
