"""kvmha guest start, stop and restart: when they refuse. tests/sim/test_guest_power.py has their runs."""

from __future__ import annotations

import pytest

from kvmha.actions.admission import room_check
from kvmha.tools.pacemaker import crm_simulate
from kvmha.tools.pacemaker.cib import editor, kept_stopped, move_constraint, target_role
from tests.unit.features.guests.commands import files_of, put, refuses, run
from tests.unit.fixed_cib import (
    format_transition,
)

VERBS = [("start",), ("stop",), ("stop", "--force"), ("restart",), ("restart", "--force")]

STARTING_VERBS = [verb for verb in VERBS if "stop" not in verb]


@pytest.fixture
def demo(guest_cluster):
    """db1 runs on n1."""
    guest_cluster.wall_clock = lambda: 1_800_000_000.0 + guest_cluster.now()
    return guest_cluster


def stop(demo):
    target_role.write(demo.root, "db1", target_role.STOPPED)
    demo.set_status({"db1": "", "vip": "n1"})


@pytest.mark.parametrize("verb", VERBS)
def test_a_dry_run_changes_nothing(demo, capsys, verb):
    if verb == ("start",):
        stop(demo)
    before = files_of(demo)
    assert run(demo, *verb, "db1", "--dry-run") == 0
    assert files_of(demo) == before
    assert "db1: would be " in capsys.readouterr().out


@pytest.mark.parametrize("verb", VERBS)
def test_what_is_no_guest_and_a_cluster_without_quorum_are_refused(demo, capsys, verb):
    assert "no such guest: vip" in refuses(demo, capsys, *verb, "vip")
    demo.set_status({"db1": "n1"}, is_quorate=False)
    assert "no quorum" in refuses(demo, capsys, *verb, "db1")


@pytest.mark.parametrize("verb", VERBS)
def test_nothing_is_left_for_the_end_of_a_maintenance(demo, capsys, verb):
    if verb == ("start",):
        stop(demo)
    options = editor.require_element(demo.root, "cib-bootstrap-options")
    options.append(demo.root.makeelement("nvpair", {"id": "m", "name": "maintenance-mode", "value": "true"}))
    assert "not managed by the cluster: maintenance-mode is set" in refuses(demo, capsys, *verb, "db1")


@pytest.mark.parametrize("verb", STARTING_VERBS)
def test_a_move_is_not_disturbed_until_its_time_is_over(demo, capsys, mocker, verb):
    mocker.patch("kvmha.features.guests.power.LiveCluster.is_quiet", return_value=False)
    until = int(demo.wall_clock()) + 100
    move_constraint.add(demo.root, "db1", "n2", until=until, settings=move_constraint.MigrationSettings())
    assert "is being moved by kvmha migrate or drain (wait for the end of that, 2 min" in refuses(
        demo, capsys, *verb, "db1"
    )
    demo.sleep(101)
    assert run(demo, *verb, "db1", "--dry-run") == 0


def test_a_restart_does_not_free_a_guest_from_the_only_node_on_which_its_disks_are_whole(demo, capsys):
    move_constraint.tie_to_disks(demo.root, "db1", "n1", until=int(demo.wall_clock()) - 1)
    assert "kvmha migrate db1 on n1 reverts" in refuses(demo, capsys, "restart", "db1")


@pytest.mark.parametrize("verb", STARTING_VERBS)
def test_a_migration_is_not_disturbed(demo, capsys, verb):
    demo.set_status({"db1": "n1"}, role="Migrating")
    assert "db1: is migrating" in refuses(demo, capsys, *verb, "db1")


@pytest.mark.parametrize("verb", ["start", "restart"])
def test_a_half_restored_guest_is_not_started(demo, capsys, verb):
    kept_stopped.stop_resources(demo.root, ["db1"], note="vda")
    demo.set_status({"db1": ""})
    assert "vda may be half written by a restore" in refuses(demo, capsys, verb, "db1")


def test_a_start_without_room_needs_override(demo, capsys, monkeypatch):
    def find_objections(_host, change):
        assert "Stopped" in change.before
        assert "Stopped" not in change.after
        return ("web2: would no longer fit",)

    monkeypatch.setattr(room_check, "find_objections", find_objections)
    stop(demo)
    assert "web2: would no longer fit\nnothing was changed" in refuses(demo, capsys, "start", "db1")
    assert run(demo, "start", "db1", "--override", "--dry-run") == 0


def test_another_guest_is_stopped_only_with_override_and_force_is_no_such_word(demo, capsys, monkeypatch):
    put(demo, "add", "/root/web1.xml")

    def simulate(_host, text, **_more):
        names = ("db1", "web1", "vip") if "Stopped" in text else ()
        actions = "".join(f'<rsc_action action="stop" resource="{name}" node="n1" reason="x"/>' for name in names)
        return crm_simulate.parse(format_transition(actions))

    monkeypatch.setattr(crm_simulate, "simulate", simulate)
    assert "web1: stops with db1\n" in refuses(demo, capsys, "stop", "db1", "--force")
    assert run(demo, "stop", "db1", "--override", "--dry-run") == 0
    assert "db1: also stops: vip, web1\n" in capsys.readouterr().out


def test_a_guest_is_added_without_a_start_unless_it_would_be_stopped_by_that(demo, capsys):
    assert "the cluster has db1 already (kvmha guest stop db1" in refuses(demo, capsys, "add", "db1", "--stopped")
    put(demo, "add", "/root/web1.xml", "--stopped")
    assert demo.configuration.resource("web1").meta["target-role"] == "Stopped"
