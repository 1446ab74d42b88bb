"""kvmha migrate when its terminal has gone. tests/sim/test_moves.py has all other interruptions."""

from __future__ import annotations

import os
import signal

import pytest

from kvmha.cli.maintenance.migration_progress import TerminalReporter
from kvmha.features.migration.pacemaker_move import MOVED, STAYED
from kvmha.features.migration.supervision import run_move
from tests.unit.features.migration.observations import MOVES, Answers


@pytest.fixture
def answers(mocker):
    answers = Answers(mocker)
    answers.show("n1", job=MOVES)
    return answers


def run_unread(answers, mocker, error, *broken):
    """Return whether the move was aborted, its state, and how often its constraint was removed."""
    move = answers.make_move()
    removal = mocker.spy(move, "remove_constraint")

    def stop_and_fail(display, *_error):
        # An older rich allows only one display at a time, so the next test needs this one stopped.
        display.stop()
        raise error

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("rich.live.Live.__exit__", stop_and_fail)
        patch.setattr("sys.stdout.isatty", lambda: True, raising=False)
        for name in ("builtins.print", *broken):
            patch.setattr(name, mocker.Mock(side_effect=error))
        was_aborted = run_move(answers.context, move, TerminalReporter(answers.host, is_quiet=False))
    return was_aborted, move.state, removal.call_count


def test_a_move_goes_on_when_nobody_reads_any_more(answers, mocker):
    answers.host.after(9.0, lambda: answers.show("n2", here=None, there="migrated"))
    assert run_unread(answers, mocker, BrokenPipeError, "rich.live.Live.update") == (False, MOVED, 1)


def test_a_terminal_that_is_hung_up_aborts_the_move_and_leaves_the_guest(answers, mocker):
    answers.host.after(3.0, lambda: os.kill(os.getpid(), signal.SIGHUP))
    answers.host.after(7.0, lambda: answers.show("n1", failure="operation aborted"))
    assert run_unread(answers, mocker, OSError(5, "Input/output error")) == (True, STAYED, 1)
    assert answers.here.abort_job.called
