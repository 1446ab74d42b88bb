"""kvmha guest start, stop and restart: what they write, and when they refuse."""

from __future__ import annotations

import json

import pytest

from kvmha.admission import room_check
from kvmha.gather import stopped_resources
from kvmha.guest_data import running_guest
from kvmha.guests import power
from kvmha.tools.pacemaker import crm_simulate
from kvmha.tools.pacemaker.cib import editor, kept_stopped, move_constraint
from kvmha.tools.pacemaker.crm_mon import parse_time
from tests.unit.guests.cluster_in_memory import run, state_of

VERBS = [("start",), ("stop",), ("stop", "--force"), ("restart",), ("restart", "--force")]


@pytest.fixture
def demo(guest_cluster, monkeypatch):
    """db1 runs on n1, and shuts down at once."""
    monkeypatch.setattr(stopped_resources, "wait_for_resource", lambda *_args, **_more: "")
    monkeypatch.setattr(running_guest.RunningGuest, "query_ending", lambda _self: running_guest.SHUTDOWN)
    guest_cluster.wall_clock = lambda: 1_800_000_000.0 + guest_cluster.now()
    return guest_cluster


def set_meta(demo, name, value, resource="db1"):
    editor.set_value(demo.root, editor.require_element(demo.root, resource), "meta_attributes", name, value)


def meta(demo):
    return dict(demo.configuration.resource("db1").meta)


def refuses(demo, capsys, *argv):
    before = state_of(demo)
    assert run(demo, *argv) == 2
    assert state_of(demo) == before
    return capsys.readouterr().err


def test_stop_and_start_leave_nothing_behind_and_succeed_with_nothing_to_do(demo, capsys):
    assert (run(demo, "stop", "db1"), meta(demo)) == (0, {"target-role": "Stopped"})
    assert capsys.readouterr().out.endswith("db1: shut down\ndb1: stopped\n")
    assert (run(demo, "stop", "db1"), capsys.readouterr().out) == (0, "db1: unchanged, stopped\n")
    assert "db1: does not run (kvmha guest start db1" in refuses(demo, capsys, "restart", "db1")
    assert (run(demo, "start", "db1", "--json"), meta(demo)) == (0, {})
    assert json.loads(capsys.readouterr().out)["node"] == "n1"
    before = state_of(demo)
    assert (run(demo, "start", "db1"), capsys.readouterr().out) == (0, "db1: unchanged, running on n1\n")
    assert state_of(demo) == before


@pytest.mark.parametrize("verb", VERBS)
def test_a_dry_run_changes_nothing(demo, capsys, verb):
    set_meta(demo, "target-role", "Stopped" if verb == ("start",) else None)
    before = state_of(demo)
    assert run(demo, *verb, "db1", "--dry-run") == 0
    assert state_of(demo) == before
    assert "db1: would be " in capsys.readouterr().out


@pytest.mark.parametrize("verb", VERBS)
def test_what_is_no_guest_and_a_cluster_without_quorum_are_refused(demo, capsys, verb):
    assert "no such guest: vip" in refuses(demo, capsys, *verb, "vip")
    demo.is_quorate = False
    assert "no quorum" in refuses(demo, capsys, *verb, "db1")


@pytest.mark.parametrize("verb", VERBS)
def test_nothing_is_left_for_the_end_of_a_maintenance(demo, capsys, verb):
    set_meta(demo, "target-role", "Stopped" if verb == ("start",) else None)
    options = editor.require_element(demo.root, "cib-bootstrap-options")
    options.append(demo.root.makeelement("nvpair", {"id": "m", "name": "maintenance-mode", "value": "true"}))
    assert "not managed by the cluster: maintenance-mode is set" in refuses(demo, capsys, *verb, "db1")


@pytest.mark.parametrize("verb", VERBS)
def test_a_move_is_not_disturbed_until_its_time_is_over(demo, capsys, verb):
    until = int(demo.wall_clock()) + 100
    move_constraint.add(demo.root, "db1", "n2", until=until, settings=move_constraint.MigrationSettings())
    assert "is being moved by kvmha migrate or drain (wait for the end of that, 2 min" in refuses(
        demo, capsys, *verb, "db1"
    )
    demo.sleep(101)
    assert run(demo, *verb, "db1", "--dry-run") == 0


def test_a_restart_does_not_free_a_guest_from_the_only_node_on_which_its_disks_are_whole(demo, capsys):
    move_constraint.hold(demo.root, "db1", "n1", until=int(demo.wall_clock()) - 1)
    assert "kvmha migrate db1 on n1 reverts" in refuses(demo, capsys, "restart", "db1")
    assert (run(demo, "stop", "db1"), run(demo, "start", "db1")) == (0, 0)
    assert move_constraint.held_node(demo.root, "db1") == "n1"


@pytest.mark.parametrize("verb", VERBS)
def test_a_migration_is_not_disturbed(demo, capsys, verb):
    answer = demo._crm_mon
    demo._crm_mon = lambda: answer().replace('role="Started"', 'role="Migrating"')
    assert "db1: is migrating" in refuses(demo, capsys, *verb, "db1")


@pytest.mark.parametrize("verb", ["start", "restart"])
def test_a_half_restored_guest_is_not_started(demo, capsys, verb):
    kept_stopped.stop_resources(demo.root, ["db1"], note="vda")
    assert "vda may be half written by a restore" in refuses(demo, capsys, verb, "db1")


def test_a_guest_that_is_stopped_during_a_restore_stays_stopped_after_it(demo):
    kept_stopped.stop_resources(demo.root, ["db1"], note="vda")
    assert run(demo, "stop", "db1") == 0
    kept_stopped.cancel_stop(demo.root, ["db1"])
    assert meta(demo) == {"target-role": "Stopped"}


def test_start_ends_the_stop_of_a_removal_that_was_killed(demo):
    kept_stopped.stop_resources(demo.root, ["db1"])
    assert (run(demo, "start", "db1"), meta(demo)) == (0, {})


def test_a_start_without_room_needs_override(demo, capsys, monkeypatch):
    def find_objections(_host, change):
        assert "Stopped" in change.before
        assert "Stopped" not in change.after
        return ("web2: no place any more",)

    monkeypatch.setattr(room_check, "find_objections", find_objections)
    set_meta(demo, "target-role", "Stopped")
    assert "web2: no place any more\nnothing was changed" in refuses(demo, capsys, "start", "db1")
    assert run(demo, "start", "db1", "--override") == 0


def test_a_guest_that_does_not_start_is_a_failure_with_its_reason(demo, capsys, monkeypatch):
    monkeypatch.setattr(stopped_resources, "wait_for_resource", lambda *_args, **_more: "n1: start failed")
    demo.failing["db1"] = "no disk"
    assert run(demo, "start", "db1") == 1
    assert capsys.readouterr().err == "kvmha: db1: not running: n1: start failed\n"


def test_another_guest_is_stopped_only_with_override_and_force_is_no_such_word(demo, capsys, monkeypatch):
    assert run(demo, "add", "/root/web1.xml") == 0

    def simulate(_host, text, **_more):
        names = ("db1", "web1", "vip") if "Stopped" in text else ()
        actions = "".join(f'<rsc_action action="stop" resource="{name}" node="n1" reason="x"/>' for name in names)
        return crm_simulate.parse(f"<pacemaker-result><actions>{actions}</actions><transition/></pacemaker-result>")

    monkeypatch.setattr(crm_simulate, "simulate", simulate)
    assert "web1: stops with db1\n" in refuses(demo, capsys, "stop", "db1", "--force")
    assert run(demo, "stop", "db1", "--override") == 0
    assert "db1: what stops with it: vip, web1\n" in capsys.readouterr().out


def test_no_power_is_cut_while_the_cluster_still_watches_the_guest_and_no_ban_outlasts_a_minute(demo, monkeypatch):
    """This cluster never begins the stop."""
    cuts, ahead_s = [], []

    def note_ban():
        dates = demo.root.iterfind(".//rule[@score='-INFINITY']/date_expression")
        ahead_s.extend(parse_time(date.get("end")) - demo.wall_clock() for date in dates)

    monkeypatch.setattr(running_guest.RunningGuest, "cut_power", cuts.append)
    monkeypatch.setattr(power, "START_TIMEOUT_S", 100.0)
    demo.on_patch = note_ban
    assert run(demo, "restart", "db1", "--force") == 1
    assert (cuts, len(ahead_s), move_constraint.constrained_resources(demo.root)) == ([], 4, ())
    assert all(55 < seconds <= 60 for seconds in ahead_s)


def test_a_guest_is_added_without_a_start_unless_it_would_be_stopped_by_that(demo, capsys):
    assert "the cluster has db1 already (kvmha guest stop db1" in refuses(demo, capsys, "add", "db1", "--stopped")
    roles = []
    demo.on_patch = lambda: roles.append(demo.configuration.resource("web1").meta.get("target-role"))
    assert run(demo, "add", "/root/web1.xml", "--stopped") == 0
    assert roles == ["Stopped"]
    assert run(demo, "add", "/root/web1.xml", "--stopped") == 0
    assert capsys.readouterr().out.endswith("web1: unchanged, stopped\n")
