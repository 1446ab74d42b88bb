"""Transitions that cannot end, with the real scheduler and three replicas, and what the watch makes of them."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import left_holds, transition_loops
from kvmha.policy.cluster.holds import DEFERRED_START
from kvmha.policy.cluster.scheduler_plan import list_stuck
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from kvmha.tools.pacemaker.cib import editor
from tests.contract import test_drbd_constraints as constraints
from tests.contract.test_drbd_constraints import HOST, ours

pytestmark = [pytest.mark.pacemaker_tools, pytest.mark.covers("kvmha/features/reconcile/")]

START_ORDER = 'then="web1" then-action="start"'

TO_N2 = """<rsc_location id="ban" rsc="web1" node="n1" score="-INFINITY"/>
<rsc_location id="wish" rsc="web1" node="n2" score="500"/></constraints>"""


class Live:
    """A cluster in a file, whose guest is to leave n1 for n2."""

    def __init__(self, folder, monkeypatch, *, replicas=3):
        self.cluster = ours(folder, nodes=replicas, replicas=replicas)
        self.path = self.cluster.path
        self.said = []
        monkeypatch.setattr(transition_loops.node_clocks, "read_latest", lambda host: host.wall_clock())
        monkeypatch.setattr(transition_loops.primary_role, "list_named", lambda _guest: ["r1"])

    def edit(self, edit):
        root = cib.parse_tree(self.path.read_text())
        result = edit(root)
        self.path.write_text(cib.format_tree(root))
        return result

    def set_standby(self, node, value):
        argv = ("crm_attribute", "-t", "nodes", "-N", node, "-n", "standby", "-v", value)
        HOST.run(*argv, timeout=60, env={"CIB_file": str(self.path)})

    def ban(self):
        self.path.write_text(self.path.read_text().replace("</constraints>", TO_N2))

    def fail(self, node):
        failure = ("--op-inject", f"drbd-r1_monitor_10000@{node}=1")
        HOST.run("crm_simulate", "-x", str(self.path), *failure, "--save-input", str(self.path), timeout=60)

    def has_loop(self):
        return bool(list_stuck(crm_simulate.plan_graph(HOST, self.path.read_text())))

    def watch(self):
        """Run the two steps, with the patience over."""
        document = cib.load(self.path.read_text())
        shown = HOST.run("crm_mon", "--output-as=xml", "--inactive", timeout=60, env={"CIB_file": str(self.path)})
        live = LiveCluster(HOST, document)
        live._status, live.edit = crm_mon.parse(shown.out), self.edit
        retries = SimpleNamespace(is_due=lambda _subject, cause: not cause)
        is_done = transition_loops.break_loops(live, retries, self.said.append)
        return left_holds.sweep(live, None, retries, self.said.append) and is_done

    def run(self):
        """Carry out one transition, and return its actions on the guest and its replicas."""
        actions = self.cluster.after().of("web1", "drbd-r1")
        (self.cluster.folder / "next.xml").replace(self.path)
        return actions


@pytest.fixture(autouse=True)
def _tools():
    if HOST.which("crm_simulate") is None:
        pytest.skip("not installed: crm_simulate (apt install pacemaker-cli-utils)")


def migration(target):
    return ["web1 migrate_to n1", f"web1 migrate_from {target}", "web1 stop n1"]


@pytest.mark.parametrize(("ill", "target"), [("n3", "n2"), ("n2", "n3")])
def test_a_replica_on_another_node_starts_after_the_migration(tmp_path, monkeypatch, ill, target):
    live = Live(tmp_path, monkeypatch)
    live.ban()
    live.fail(ill)
    assert live.has_loop()
    # The second run must not end the deferral yet.
    assert [live.watch(), live.watch()] == [False, False]
    assert live.run() == [*migration(target), f"drbd-r1 stop {ill}"]
    assert [live.watch(), live.watch()] == [False, True]
    assert live.run() == [f"drbd-r1 start {ill}"]
    assert len(live.said) == 2


def test_a_node_that_returns_does_not_keep_another_one_from_its_standby(tmp_path, monkeypatch):
    live = Live(tmp_path, monkeypatch)
    live.set_standby("n3", "on")
    live.run()
    live.set_standby("n3", "off")
    live.set_standby("n1", "on")
    assert live.has_loop()
    live.watch()
    assert live.run() == [*migration("n2"), "drbd-r1 stop n1"]


def test_a_guest_with_no_other_target_is_restarted_and_no_start_is_deferred(tmp_path, monkeypatch):
    live = Live(tmp_path, monkeypatch, replicas=2)
    live.ban()
    live.fail("n2")
    live.watch()
    assert DEFERRED_START not in [hold.kind for hold in cib.parse(live.path.read_text()).holds]
    assert live.run() == ["web1 stop n1", "drbd-r1 stop n2", "drbd-r1 start n2", "web1 start n2"]


def test_a_guest_in_a_standby_is_not_stopped_for_its_only_target(tmp_path, monkeypatch):
    live = Live(tmp_path, monkeypatch, replicas=2)
    live.set_standby("n1", "on")
    live.fail("n2")
    assert [live.watch(), live.watch()] == [False, False]
    assert not live.has_loop()
    assert live.run() == []


def test_a_plan_with_a_loop_is_read_like_any_other(tmp_path, monkeypatch):
    live = Live(tmp_path, monkeypatch, replicas=2)
    live.ban()
    live.fail("n1")
    changes = crm_simulate.simulate(HOST, live.path.read_text()).disruptions("web1")
    assert [(change.action, change.target) for change in changes] == [("migrate", "n2")]


@pytest.mark.parametrize("form", ['kind="Optional"', 'symmetrical="false"'])
def test_no_weaker_order_of_the_starts_ends_the_loop(tmp_path, monkeypatch, form):
    monkeypatch.setattr(constraints, "FOLLOWING", constraints.FOLLOWING.replace(START_ORDER, f"{START_ORDER} {form}"))
    live = Live(tmp_path, monkeypatch)
    live.ban()
    live.fail("n3")
    assert live.has_loop()


def test_the_symmetrical_order_alone_restarts_a_guest_for_a_third_replica(tmp_path, monkeypatch):
    live = Live(tmp_path, monkeypatch)
    live.edit(lambda root: editor.remove(editor.require_element(root, "drbd-r1-stops-after-web1")))
    live.ban()
    live.fail("n3")
    assert live.cluster.after().words["web1"] == "Move"
