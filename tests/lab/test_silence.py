"""On Debian 13, with timers on: stale history restarts no guest, and its removal ends without an election.

KVMHA_TEST_SUITE=bookworm tells the same stories on Debian 12.
"""

from __future__ import annotations

import contextlib
import os

import pytest

from kvmha.host import Host
from kvmha.lab.plan import make_plan
from kvmha.store.files import WATCH_LOCK
from kvmha.tools.pacemaker import cib, first_cib
from kvmha.tools.pacemaker.cib import stale_history
from tests.lab import invariants
from tests.lab.conftest import Cluster
from tests.lab.node_logs import collect_logs
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab
from tests.lab.test_migrate_and_drain import INTERRUPTED
from tests.sim.tools.elections import keep_remembered

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/reconcile/"),
]

SUITE = os.environ.get("KVMHA_TEST_SUITE", "trixie")
TIMER = "kvmha-watch.timer"


@pytest.fixture(scope="module")
def two_nodes():
    """A cluster of its own, with web1 on n1 and web2 on n2."""
    lab = StoryLab(Host(), make_plan(f"silence-{os.getpid()}", nodes=2, suite=SUITE).replace(token_ms=LONG_TOKEN_MS))
    try:
        lab.up(lambda _phase, _text: None)
        yield Cluster(lab, lab.host)
    finally:
        collect_logs(lab, f"build/lab/silence-{SUITE}")
        lab.down()


def read_root(cluster):
    return cib.parse_tree(cluster.run("n1", "cibadmin", "--query").out)


def count_in_log(cluster, words):
    logs = (cluster.run(node, "journalctl", "--unit=pacemaker", "--output=cat").out for node in cluster.nodes)
    return sum(log.count(words) for log in logs)


def list_pids(cluster):
    return [cluster.qemu_pids(node, guest) for node in cluster.nodes for guest in cluster.guests]


def set_parameter(cluster, guest, name, value):
    cluster.run("n1", "crm_resource", "--resource", guest, "--set-parameter", name, "--parameter-value", value)
    cluster.settled()


def refresh(cluster, guest, *where):
    cluster.run("n1", "crm_resource", "--refresh", "--resource", guest, *where)
    cluster.settled()


def wait_for_watch(cluster):
    def is_done():
        root = read_root(cluster)
        has_marks = any(words in cib.format_tree(root) for words in ("kvmha-history-", "fail-count-", "_migrate_to_0"))
        return not has_marks and not stale_history.list_probe_copies(root)

    cluster.wait("the stale history is gone", is_done, limit=60)
    cluster.settled()


@contextlib.contextmanager
def undisturbed(cluster):
    """Assert that all guests keep their processes, and that no election is held."""
    pids = list_pids(cluster)
    elections = count_in_log(cluster, "S_ELECTION")
    yield
    cluster.settled()
    assert list_pids(cluster) == pids
    assert count_in_log(cluster, "S_ELECTION") == elections


def test_a_new_cluster_has_logged_no_configuration_error(two_nodes):
    assert count_in_log(two_nodes, "Calculated transition") > 0
    assert count_in_log(two_nodes, "Configuration errors") == 0
    assert first_cib.ID not in cib.format_tree(read_root(two_nodes))


def test_a_change_by_hand_after_a_refresh_is_a_reload(two_nodes):
    reloads = count_in_log(two_nodes, "Result of reload-agent")
    with undisturbed(two_nodes):
        refresh(two_nodes, "web1")
        wait_for_watch(two_nodes)
        set_parameter(two_nodes, "web1", "migration_downtime", "400")
    assert count_in_log(two_nodes, "Result of reload-agent") > reloads


def test_a_command_needs_no_timer_for_that(two_nodes):
    text = two_nodes.run("n1", "cat", "/root/kvmha-cluster/cluster.yaml").out
    two_nodes.lab.write_file(
        "n1", "/root/changed.yaml", text.replace("prefers: n2", "prefers: n2\n    downtime_limit: 500")
    )
    with two_nodes.lab.without_timer(TIMER), undisturbed(two_nodes):
        refresh(two_nodes, "web2")
        assert stale_history.list_probe_copies(read_root(two_nodes))
        two_nodes.run("n1", "kvmha", "cluster", "apply", "/root/changed.yaml", timeout=300)
        assert not stale_history.list_probe_copies(read_root(two_nodes))


def test_a_migrated_guest_outlives_a_new_history_of_its_node(two_nodes):
    elections = count_in_log(two_nodes, "S_ELECTION")
    two_nodes.run("n1", "kvmha", "migrate", "web1", "n2", "--no-probe", timeout=300)
    wait_for_watch(two_nodes)
    with undisturbed(two_nodes):
        refresh(two_nodes, "web1", "--node", "n2")
    two_nodes.move("web1", "n1")
    with undisturbed(two_nodes):
        wait_for_watch(two_nodes)
        refresh(two_nodes, "web1", "--node", "n1")
    assert count_in_log(two_nodes, "S_ELECTION") == elections


def test_so_does_one_that_has_gone_and_come_back_unwatched(two_nodes):
    wait_for_watch(two_nodes)
    # As while a long run of the watch holds its lock.
    hold_lock = ("systemd-run", "--unit=busy-watch", "--collect", "flock", WATCH_LOCK.path, "sleep", "300")
    for node in two_nodes.nodes:
        two_nodes.run(node, *hold_lock)
    two_nodes.move("web2", "n1")
    two_nodes.move("web2", "n2")
    two_nodes.settled()
    migrations = read_root(two_nodes).findall(".//lrm_rsc_op[@id='web2_migrate_to_0']")
    with undisturbed(two_nodes):
        for node in two_nodes.nodes:
            two_nodes.run(node, "systemctl", "stop", "busy-watch")
        wait_for_watch(two_nodes)
    assert len(migrations) == 2


def test_five_idle_minutes_after_an_aborted_migration_a_refresh_and_an_adoption(two_nodes):
    wait_for_watch(two_nodes)
    with undisturbed(two_nodes):
        set_parameter(two_nodes, "web1", "migration_bandwidth", "1")
        words = ("kvmha", "migrate", "web1", "n2", "--no-probe")
        aborted = two_nodes.run("n1", "python3", "-c", INTERRUPTED, "web1", *words, timeout=180, ok=(130,))
        assert "aborted by the operator" in aborted.out
        refresh(two_nodes, "vip")
        two_nodes.run("n1", "kvmha", "adopt", "web2", "--back", timeout=400)
        two_nodes.run("n1", "kvmha", "adopt", "web2", timeout=400)
        wait_for_watch(two_nodes)
        invariants.check_silence(two_nodes.lab, idle_s=300)


def test_a_patch_of_the_status_is_answered_as_in_the_simulation(two_nodes):
    def list_ids(root):
        return sorted((entry.node, entry.id) for entry in stale_history.list_entries(root))

    refresh(two_nodes, "web2")
    wait_for_watch(two_nodes)
    with two_nodes.lab.without_timer(TIMER):
        refresh(two_nodes, "web1")
        expected = read_root(two_nodes)
        elections = count_in_log(two_nodes, "starting an election")
        two_nodes.run("n1", "cibadmin", "--delete", "--xml-text", '<lrm_rsc_op id="web1_last_failure_0"/>')
        if SUITE == "bookworm":
            stale_history.remove_probe_copy(expected, "web1")
        else:
            two_nodes.wait("an election", lambda: count_in_log(two_nodes, "starting an election") > elections)
            for history in expected.findall(".//lrm_resource"):
                keep_remembered(history)
        two_nodes.settled()
        assert list_ids(read_root(two_nodes)) == list_ids(expected)
    with undisturbed(two_nodes):
        wait_for_watch(two_nodes)
        set_parameter(two_nodes, "web2", "migration_downtime", "450")
