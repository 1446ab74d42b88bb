"""Guests that start after others: paused until those answer, and never touched for their sake."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import node_status
from tests.lab import small_guests
from tests.lab.story_lab import note_time
from tests.lab.test_guest_commands import NEW, kvmha, new_definition, pids

pytestmark = pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/features/guests/")

DB = "base1"
APP = "app1"
RENAMED = "base2"
PROBE = "/usr/local/bin/ask-base1"
ANSWERS = "/run/base1-answers"
PAUSED = "paused (user)"
RESUMED = "running (unpaused)"

SOON_S = 15.0
"""From an answer to the resume, on a machine that runs other tests too."""


@pytest.fixture
def pair(cluster):
    """app1 and base1 on n2. The service of base1 answers when the test says so."""
    script = f"#!/bin/sh\nexec test -e {ANSWERS}\n"
    try:
        for node in cluster.nodes:
            cluster.run(node, "sh", "-c", f"cat > {PROBE}; chmod +x {PROBE}", given=script)
        for name, fields in ((DB, (f"service.probe={PROBE}",)), (APP, ())):
            cluster.run("n1", "tee", "/root/after.xml", given=small_guests.diskless_definition(name))
            kvmha(cluster, "n1", "add", "/root/after.xml", "prefers=n2", "options.force_stop=true", *fields)
        yield
    finally:
        for name in sorted(cluster.guest_nodes("n1").keys() & {DB, APP, RENAMED, NEW}):
            kvmha(cluster, "n1", "remove", name, "--confirm", name)
        for node in filter(cluster.lab.leader, cluster.nodes):
            cluster.run(node, "rm", "-f", PROBE, ANSWERS, "/root/after.xml")


def state(cluster, name):
    nodes = cluster.guest_nodes("n1").get(name)
    return cluster.run(nodes[0], "virsh", "domstate", "--reason", name, ok=None).out.strip() if nodes else ""


def shown_state(cluster, name):
    guests = json.loads(cluster.run("n3", "kvmha", "status", "--json", ok=None).out)["guests"]
    return next(guest["state"] for guest in guests if guest["name"] == name)


def watchers(cluster, node):
    return cluster.run(node, "pgrep", "--full", "[/]usr/lib/kvmha/wait-for-guests", ok=(0, 1)).out.split()


def answer(cluster, node):
    """Have base1 answer, and return after how many seconds app1 runs."""
    cluster.run(node, "touch", ANSWERS)
    began = cluster.host.now()
    asked = ("virsh", "domstate", "--reason", APP)
    cluster.wait("app1 is resumed", lambda: cluster.run(node, *asked).out.strip() == RESUMED, limit=60)
    return cluster.host.now() - began


def failures(cluster):
    """Return what has failed of app1, and the monitors that had a remark."""
    root = cib.parse_tree(cluster.run("n1", *cib.query_argv()).out)
    return [operation for operation in node_status.failed_operations(root) if operation.resource == APP]


@pytest.mark.slow(rare="two guests that start together, one of which waits for the service of the other")
@pytest.mark.usefixtures("pair")
def test_a_guest_waits_for_an_answer_and_is_never_touched_for_the_other(cluster):
    before = pids(cluster, APP)
    kvmha(cluster, "n1", "set", APP, f"after={DB}")
    assert (
        "a circular order: base1 after app1 after base1" in kvmha(cluster, "n1", "set", DB, f"after={APP}", ok=(2,)).err
    )
    cluster.settled()
    assert (pids(cluster, APP), state(cluster, APP)) == (before, "running (booted)")

    # One constraint stops both, and its removal starts both.
    ban = f'<rsc_location id="both" rsc-pattern="^({APP}|{DB})$"><rule id="both-rule" score="-INFINITY">'
    ban += '<expression id="both-always" attribute="#uname" operation="defined"/></rule></rsc_location>'
    for verb in ("--create", "--delete"):
        cluster.run("n1", "cibadmin", verb, "--scope", "constraints", "--xml-text", ban)
        cluster.settled()
    assert (state(cluster, DB), state(cluster, APP)) == ("running (booted)", PAUSED)
    cluster.wait("status shows the wait", lambda: shown_state(cluster, APP).startswith("waits for base1 ("), limit=60)
    assert watchers(cluster, "n2")
    print(f"resumed {answer(cluster, 'n2'):.1f} s after the answer")
    cluster.wait("the watcher ends", lambda: not watchers(cluster, "n2"), limit=30)
    assert shown_state(cluster, APP) == "running"

    before = pids(cluster, APP)
    other = pids(cluster, DB)
    cluster.run("n2", "virsh", "destroy", DB)
    cluster.wait("base1 is back", lambda: pids(cluster, DB) not in ({}, other))
    cluster.settled()
    assert (pids(cluster, APP), state(cluster, APP)) == (before, RESUMED)
    kvmha(cluster, "n1", "start", DB)  # It clears the failure.

    kvmha(cluster, "n1", "restart", APP)
    assert state(cluster, APP) == "running (booted)"
    cluster.move(APP, "n3")
    assert (state(cluster, APP), failures(cluster)) == ("running (migrated)", [])


@pytest.mark.slow
@pytest.mark.usefixtures("pair")
def test_what_happens_to_a_guest_while_it_waits(cluster):
    kvmha(cluster, "n1", "set", APP, f"after={DB}", "options.on_paused=failed")
    kvmha(cluster, "n1", "restart", APP)
    (first,) = cluster.wait("one watcher", lambda: len(found := watchers(cluster, "n2")) == 1 and found)
    cluster.run("n2", "kill", "-KILL", first)
    cluster.wait("the monitor starts another", lambda: set(watchers(cluster, "n2")) - {first}, limit=40)
    assert state(cluster, APP) == PAUSED

    refused = cluster.run("n1", "kvmha", "migrate", APP, "n3", ok=(1, 2))
    assert "app1 is paused" in refused.out + refused.err
    cluster.move(APP, "n3")
    assert (state(cluster, APP), failures(cluster)) == ("running (migrated)", [])

    refused = kvmha(cluster, "n1", "set", APP, "options.force_stop=false", "options.snapshot=/tmp", ok=(2,))
    assert "its agent would not start it: snapshot excludes definition=cluster" in refused.err
    kvmha(cluster, "n1", "set", APP, "options.on_paused=running")
    kvmha(cluster, "n1", "stop", APP)
    kvmha(cluster, "n1", "start", APP)
    assert state(cluster, APP) == PAUSED
    (node,) = cluster.settled()[APP]
    cluster.run(node, "virsh", f"resume {APP}; suspend {APP}")
    cluster.run(node, "touch", ANSWERS)
    cluster.wait("the watcher ends", lambda: not watchers(cluster, node), limit=30)
    assert (state(cluster, APP), shown_state(cluster, APP)) == (PAUSED, "running")
    cluster.run(node, "rm", ANSWERS)

    kvmha(cluster, "n1", "stop", APP)
    kvmha(cluster, "n1", "start", APP)
    assert state(cluster, APP) == PAUSED
    kvmha(cluster, "n1", "stop", DB)
    cluster.wait("a stopped guest is not waited for", lambda: state(cluster, APP) == RESUMED, limit=30)
    kvmha(cluster, "n1", "rename", DB, RENAMED)
    assert f'id="{APP}-after-{RENAMED}"' in cluster.run("n1", "cibadmin", "--query").out
    before = pids(cluster, APP)
    kvmha(cluster, "n1", "remove", RENAMED, "--confirm", RENAMED)
    left = cluster.run("n1", "cibadmin", "--query", "--scope", "configuration").out
    assert ("-after" in left, pids(cluster, APP), failures(cluster)) == (False, before, [])


@pytest.mark.slow
@pytest.mark.usefixtures("pair")
def test_a_chain_comes_back_in_its_order_after_the_loss_of_its_node(cluster):
    """The first has no service, so its guest agent counts."""
    channel = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>"
    cluster.run("n1", "tee", "/root/after.xml", given=new_definition(cluster).replace("</devices>", channel))
    kvmha(cluster, "n1", "add", "/root/after.xml", "prefers=n2", "options.force_stop=true")
    kvmha(cluster, "n1", "set", DB, f"after={NEW}")
    kvmha(cluster, "n1", "set", APP, f"after={DB}")
    assert "for base1, or longer: no boot_time of base1" in cluster.run("n1", "kvmha", "rto", ok=None).out
    try:
        cluster.lab.power("n2", "off")
        cluster.wait("base1 starts elsewhere", lambda: cluster.guest_nodes("n1").get(DB) not in (None, (), ("n2",)))
        cluster.wait("base1 is resumed", lambda: state(cluster, DB) == RESUMED)
        (node,) = cluster.settled("n1")[NEW]
        assert "state='connected'" in cluster.run(node, "virsh", "dumpxml", NEW).out
        cluster.wait("app1 waits", lambda: shown_state(cluster, APP).startswith("waits for base1 ("))
        took_s = answer(cluster, cluster.guest_nodes("n1")[APP][0])
        note_time("from the answer to the resume", took_s, SOON_S)
        assert failures(cluster) == []
    finally:
        cluster.restore()
