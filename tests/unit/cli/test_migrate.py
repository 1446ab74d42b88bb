"""kvmha migrate against an N+1 plan: refused, or done and logged."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.cli.main import main
from kvmha.cli.maintenance import migrate
from kvmha.features.migration import manual_move
from kvmha.features.migration import migrate as planning
from kvmha.policy import migration_preflight
from kvmha.policy.migration.migration_devices import DEPENDS
from kvmha.problem import Problem
from kvmha.store import decision_journal
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost

EMPTY = "<cib><configuration/></cib>"

REFUSAL = "web2 has no place if n2 is lost"


@pytest.fixture
def asked(mocker):
    """Return a function that asks for a move that takes the reserve, and what was judged, logged and moved."""
    judged = []
    logged = []
    guest = SimpleNamespace(name="web1", nodes=("n1",), param=lambda _name: "live")
    view = SimpleNamespace(target="n2", guest=SimpleNamespace(memory_mib=0.0), path=None)
    preflight = migration_preflight.Preflight(guest="web1", source="n1", target="n2", verdict="live", reasons=())
    context = SimpleNamespace(check_node=lambda name: name, host=None, document=cib.load(EMPTY))
    mocker.patch.object(manual_move, "MigrationContext", return_value=context)
    mocker.patch.object(manual_move, "GuestResource", return_value=guest)
    mocker.patch.object(manual_move, "recover_disk_copy", return_value=False)
    mocker.patch.object(manual_move, "recover_failed_move", return_value=False)
    mocker.patch.object(migrate, "format_result", return_value="web1: migrated")
    result = SimpleNamespace(was_interrupted=False, is_well=True, move=None, disk_copy=None, checks=())
    run = mocker.patch.object(manual_move, "run_migration", return_value=result)
    mocker.patch.object(decision_journal, "log_warning", lambda message, **_fields: logged.append(message))

    def refusals(_context, _guest, _target, *, is_forced):
        judged.append(is_forced)
        return (REFUSAL,)

    mocker.patch.object(planning.placement_check, "move_refusals", refusals)

    def ask(*words, reasons=()):
        mocker.patch.object(planning, "choose_target", return_value=(view, preflight.replace(reasons=reasons)))
        return main(["migrate", "web1", "n2", "--no-probe", *words], FakeHost()), judged, logged, run.call_count

    return ask


def test_a_move_that_takes_the_reserve_is_refused(asked, capsys):
    assert asked() == (2, [False], [], 0)
    assert capsys.readouterr().err == f"kvmha: {REFUSAL} (--override migrates web1 anyway); nothing was changed\n"


@pytest.mark.parametrize("option", ["--override", "--force"])
def test_who_overrides_that_moves_and_is_in_the_log(asked, option):
    assert asked(option) == (0, [True], [f"migrate web1 n2 --override, against {REFUSAL}"], 1)


def test_a_guest_that_would_come_back_at_once_is_not_moved(asked, capsys):
    message = "once web1 is on n2, the cluster moves it on to n1"
    reason = Problem(code=migration_preflight.RETURNS, level=DEPENDS, said=message)
    assert asked(reasons=(reason,))[0] == 2
    assert capsys.readouterr().err.startswith(f"kvmha: {message}; ")


def test_a_look_overrides_nothing(asked):
    assert asked("--override", "--dry-run") == (0, [False], [], 0)
