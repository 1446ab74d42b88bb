"""A drill without a runner is undone by the node itself; later only where nobody else can have wanted what it left."""

from __future__ import annotations

import pytest

from kvmha.cli.main import main
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import ERROR, DrillSpec
from kvmha.errors import UserError
from kvmha.features.drill import orphaned, revert
from kvmha.host import system_log
from kvmha.nodes.access import NodeAccess
from kvmha.store.files import DRILL_UNDER_WAY
from kvmha.tools.pacemaker import cib, crm_attribute, crm_mon
from tests import replies
from tests.fakes import FakeHost
from tests.unit.cluster.downtime.test_drill_store import STANDBY, outcome

DRAIN = DrillSpec(drill="drain", node="n2")
CUT = DrillSpec(drill="link-cut", node="n2", link="1", hold_s=20.0)
USE = crm_attribute.standby_argv("n2", is_on=False)
AT_NODE = replies.argv("n2", "drill-revert")


class Node(FakeHost):
    """The runner's node; the runner has the lock until it dies."""

    def __init__(self):
        super().__init__()
        self.dies_at = 0.0
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.commands[AT_NODE] = replies.answer({"undone": ["link-cut"]})
        self.commands[cib.query_argv()] = "<cib><configuration/><status/></cib>"
        self.commands[crm_mon.ARGV] = STANDBY % "true"
        self.commands[USE] = ""

    def wall_clock(self):
        return self.clock

    def lock(self, path, *, timeout):
        return 1 if self.clock >= self.dies_at else None


@pytest.fixture
def host():
    return Node()


def test_a_node_takes_its_own_drill_back_when_the_runner_dies(host):
    """After two hours of a long drill, too: it was there until now."""
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN)
    host.dies_at = host.clock + 7200
    assert list(orphaned.guard_runner(NodeAccess(host, "n1"))) == ["drill d1: its process died: n2 has left standby"]
    assert host.clock - host.dies_at < 5
    assert not drill_store.find_unfinished(host)
    assert DRILL_UNDER_WAY.path not in host.files


def test_the_end_of_such_a_drill_is_logged(host, monkeypatch):
    """Without that, the report of a real failure in the next minutes would call it a drill."""
    lines = []
    monkeypatch.setattr(system_log, "write", lambda _by, text, fields: lines.append((text, fields["DRILL"])))
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN)
    orphaned.revert_orphaned(NodeAccess(host, "n1"))
    assert lines == [("drill d1 of n2 has ended: its process died", "d1")]


def test_it_does_nothing_where_the_runner_has_undone_it(host):
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN)
    host.dies_at = float("inf")
    host.after(60.0, lambda: drill_store.record_step(host, "d1", drill_store.UNDONE, DRAIN))
    assert list(orphaned.guard_runner(NodeAccess(host, "n1"))) == []
    assert host.ran == []


def test_what_cannot_be_undone_yet_is_tried_again(host):
    """systemd starts it again when it fails: after a boot the cluster takes its time."""
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN)
    host.commands[cib.query_argv()] = (102, "", "Could not connect")
    assert main(["at-node", "drill-guard-runner", "{}"], host) == 2
    assert DRILL_UNDER_WAY.path in host.files
    host.commands[cib.query_argv()] = "<cib><configuration/><status/></cib>"
    assert main(["at-node", "drill-guard-runner", "{}"], host) == 0
    assert USE in host.ran
    assert DRILL_UNDER_WAY.path not in host.files


@pytest.mark.parametrize("words", [["drill", "list"], ["drill", "history"], ["at-node", "drill-guard-runner", "{}"]])
def test_a_node_that_is_off_for_days_is_not_switched_on_by_the_way(host, capsys, words):
    """It may have been opened meanwhile, or be in standby for its maintenance."""
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN)
    host.clock += 3 * 86400
    assert main(words, host) == 0
    message = "".join(capsys.readouterr())
    assert "drill d1: its process died 3 days ago; n2 may still be off or in standby" in message
    assert "kvmha drill abort reverts that" in message
    assert host.ran == []
    assert main(["drill", "abort"], host) == 0
    assert USE in host.ran


def test_what_a_node_has_long_undone_itself_needs_nobody(host):
    drill_store.record_step(host, "d1", drill_store.STRUCK, CUT)
    host.clock += 3 * 86400
    assert orphaned.revert_orphaned(NodeAccess(host, "n1")) == ("drill d1: its process died: nothing to revert",)
    assert host.ran == [], "a node that has gone for good would keep all drills away"


def test_what_its_own_runner_could_not_undo_is_still_to_be_undone(host):
    """The report is written all the same, and stays."""
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN, pid=5)
    made = outcome("d1", order=DRAIN, result=ERROR, message="crm_attribute exited with 1")
    drill_store.record_outcome(host, made)
    assert DRILL_UNDER_WAY.path in host.files
    assert [told["id"] for told in drill_store.find_unfinished(host)] == ["d1"]
    assert len(orphaned.revert_orphaned(NodeAccess(host, "n1"))) == 1
    assert not drill_store.find_unfinished(host)
    assert drill_store.read_outcome(host, "d1") == made


class Power:
    """A fence device that leaves nodes off."""

    def __init__(self, state):
        self.state = state

    def gather_facts(self, _host):
        return None

    def select_devices(self, *_):
        if self.state is None:
            raise UserError("n2: no fence device may be used from n1")

    def restore_power(self, *_):
        return self.state == "off"


@pytest.mark.parametrize(
    ("state", "undone"),
    [
        pytest.param("off", ("n2 was switched on",), id="left-off"),
        pytest.param("on", (), id="boots-by-itself"),
        pytest.param(None, (), id="its-own-watchdog"),
    ],
)
def test_a_node_that_its_fencing_leaves_off_is_switched_on(host, monkeypatch, state, undone):
    monkeypatch.setattr(revert, "fence_trials", Power(state))
    host.commands[AT_NODE] = (255, "", "ssh: connect to host n2 port 22: No route to host")
    host.commands[crm_mon.ARGV] = (STANDBY % "false").replace('online="true"', 'online="false"')
    assert revert.revert_fault(NodeAccess(host, "n1"), DrillSpec(drill="links-cut", node="n2", hold_s=20.0)) == undone


def test_a_drill_that_is_old_and_not_undone_keeps_the_next_one_from_beginning(host, capsys):
    drill_store.record_step(host, "d1", drill_store.STRUCK, DRAIN)
    host.clock += 86400
    with pytest.raises(UserError):
        orphaned.revert_orphaned(NodeAccess(host, "n1"))
    assert main(["drill", "run", "link-cut", "--node", "n2"], host) == 2
    assert "kvmha drill abort reverts that" in capsys.readouterr().err
