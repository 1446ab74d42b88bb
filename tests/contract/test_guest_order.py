"""What Pacemaker's scheduler makes of the field after."""

from __future__ import annotations

import re
import time

import pytest

from kvmha.actions.guest_config.resource_change import ResourceChange
from kvmha.cluster.description import cluster_yaml, render
from kvmha.host import Host
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import shutdown_hold

pytestmark = pytest.mark.pacemaker_tools

HOST = Host()

DESCRIPTION = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], memory: 4096, fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], memory: 4096, fencing: {agent: fence_ipmilan}}
guests:
  - {name: web1, memory: 512, prefers: n1, lock_time: 0, after: [db1]}
  - {name: db1, memory: 512, prefers: n1}
"""
PLAIN = DESCRIPTION.replace(", after: [db1]", "")
BOTH_LOCKED = DESCRIPTION.replace(" lock_time: 0,", "")
UP = ("--node-up", "n1", "--node-up", "n2", "--quorum", "true")


@pytest.fixture
def simulate(tmp_path):
    if HOST.which("crm_simulate") is None:
        pytest.skip("not installed: crm_simulate (apt install pacemaker-cli-utils)")

    def run(text, *words):
        """Return the guests' actions in their order, the CIB afterwards, and the transition's graph."""
        before, after, graph = (tmp_path / name for name in ("before", "after", "graph"))
        before.write_text(text)
        done = HOST.run(
            "crm_simulate", "-S", "-x", str(before), "-O", str(after), "-G", str(graph), *words, timeout=120
        )
        actions = re.findall(r"Resource action: (web1|db1)\s+(start|stop|migrate_to|reload\S*) ", done.out)
        return [" ".join(action) for action in actions], after.read_text(), graph.read_text()

    return run


def configure(text):
    return render.render_cib(cluster_yaml.parse(text, "cluster.yaml"))


def test_a_start_that_fails_holds_up_no_other_and_the_agent_is_told(simulate):
    actions, _, graph = simulate(configure(BOTH_LOCKED), *UP)
    assert (sorted(actions), graph.count('CRM_meta_description="kvmha-after"')) == (["db1 start", "web1 start"], 1)
    (start,) = (each for each in graph.split("<synapse ") if '"web1_start_0"' in each.partition("<inputs")[0])
    assert "db1_start_0" not in start


def test_the_guests_stop_in_the_reverse_order(simulate):
    running = simulate(configure(DESCRIPTION), *UP)[1]
    held = cib.load(running).edited(lambda root: shutdown_hold.add(root, {"db1": "", "web1": ""}, now=time.time()))
    actions, _, graph = simulate(held.text)
    (stop,) = (each for each in graph.split("<synapse ") if '"db1_stop_0"' in each.partition("<inputs")[0])
    assert (actions, "web1_stop_0" in stop) == (["web1 stop", "db1 stop"], True)


def test_a_guest_is_touched_neither_by_the_field_nor_by_the_other_s_failure_and_migrates_live(simulate):
    before, after = (cluster_yaml.parse(text, "cluster.yaml") for text in (PLAIN, DESCRIPTION))
    running = cib.load(simulate(configure(PLAIN), *UP)[1]).edited(ResourceChange("web1", before, after).apply).text
    assert 'id="web1-after-db1"' in running
    assert simulate(running)[0] == []
    assert simulate(running, "--op-inject", "db1_monitor_10000@n1=7")[0] == ["db1 stop", "db1 start"]
    moved = simulate(running.replace('node="n1" score="100"', 'node="n1" score="-INFINITY"'))[0]
    assert sorted(action for action in moved if "stop" not in action) == ["db1 migrate_to", "web1 migrate_to"]
