"""What a move is called, by what the cluster and libvirt show. tests/sim/test_moves.py has what it sets and removes."""

from __future__ import annotations

import pytest

from kvmha.features.migration import pacemaker_move
from kvmha.features.migration.pacemaker_move import LATE, MOVED, MOVING, NOWHERE, RESTARTED, STAYED
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable
from tests.unit.features.migration.observations import MOVES, Answers

ARRIVED = {"here": None, "there": "migrated"}


@pytest.fixture
def answers(mocker):
    return Answers(mocker)


def begin(answers, **options):
    move = answers.make_move(**options)
    move.start()
    return move


def judge(answers, move, *nodes, seconds=0, **observation):
    """Return the state of a move that has seen the same for some seconds."""
    answers.show(*nodes, **observation)
    answers.context.refresh_status()
    for _ in range(seconds):
        move.update_state()
        answers.host.sleep(1.0)
    assert move.update_state() == (move.state != MOVING)
    return move.state


def list_refreshed(answers):
    return [argv[-1] for argv in answers.host.ran if "--refresh" in argv]


def test_a_move_waits_for_the_cluster_and_for_libvirt(answers):
    move = begin(answers)
    assert judge(answers, move, "n1") == MOVING
    assert judge(answers, move, "n1", "n2", pending="Migrating") == MOVING
    assert judge(answers, move, "n2") == MOVING, "libvirt does not have it there yet"
    assert judge(answers, move, "n2", **ARRIVED) == MOVED


def test_a_move_that_is_given_up_has_stayed_when_no_second_attempt_has_begun(answers):
    move = begin(answers)
    assert judge(answers, move, "n1", failure="why") == MOVING
    assert (judge(answers, move, "n1", failure="why", seconds=6), move.reason) == (STAYED, "why")


def test_an_old_failure_is_not_this_moves(answers):
    answers.show("n1", failure="old", call=7)
    move = begin(answers)
    assert (judge(answers, move, "n1", failure="old", call=7), move.reason) == (MOVING, "")


def test_a_reason_that_the_cluster_does_not_keep_is_told_from_what_was_seen(answers):
    move = begin(answers)
    judge(answers, move, "n1", failure="")
    assert move.reason == "migrate_to failed on n1; its log has the reason"


def test_a_guest_that_was_booted_there_is_not_called_moved(answers):
    move = begin(answers)
    assert judge(answers, move, "n2", failure="why", here=None, there="booted") == RESTARTED
    move.remove_constraint()
    assert list_refreshed(answers) == ["n1", "n3", "n2"]


def test_a_guest_that_is_gone_is_told(answers):
    assert judge(answers, begin(answers), failure="why", here=None) == NOWHERE


def test_a_cluster_that_does_nothing_is_not_waited_for_for_ever(answers):
    move = begin(answers)
    answers.host.sleep(500.0)
    assert judge(answers, move, "n1") == LATE


def test_an_abort_that_comes_before_the_move_has_begun_is_repeated(answers):
    no_job = LibvirtError("says: no job is active on the domain")
    answers.here.abort_job.side_effect = [no_job, no_job, None]
    move = begin(answers)
    move.abort()
    assert (judge(answers, move, "n1"), move.reason) == (MOVING, "")
    assert (judge(answers, move, "n1", job=MOVES), move.reason) == (MOVING, "aborted by the operator")
    assert judge(answers, move, "n1", failure="why", seconds=6) == STAYED


def test_a_second_attempt_that_waited_behind_the_first_is_seen_through(answers):
    """The cluster asked twice; the guest is not looked at anew while the second attempt moves it."""
    move = begin(answers)
    assert judge(answers, move, "n1", failure="why", seconds=3) == MOVING
    assert judge(answers, move, "n1", failure="why", job=MOVES, seconds=7) == MOVING
    assert judge(answers, move, "n2", failure="why", **ARRIVED) == MOVED
    assert list_refreshed(answers) == []
    move.remove_constraint()
    assert list_refreshed(answers) == ["n1", "n3", "n2"]


def test_an_abort_that_libvirt_did_not_answer_is_still_the_operators(answers):
    answers.here.abort_job.side_effect = LibvirtUnreachable("is not reachable")
    move = begin(answers)
    move.abort()
    assert judge(answers, move, "n1", failure="operation aborted", seconds=6) == STAYED
    assert move.reason == "aborted by the operator: operation aborted"


def test_an_abort_of_a_move_that_never_begins_ends(answers):
    answers.here.abort_job.side_effect = LibvirtUnreachable("is not reachable")
    move = begin(answers)
    move.abort()
    answers.host.sleep(20.0)
    assert (judge(answers, move, "n1"), move.reason) == (STAYED, "aborted by the operator before it began")


def test_all_ends_are_known():
    assert set(pacemaker_move.FINAL_STATES) == {MOVED, STAYED, RESTARTED, NOWHERE, LATE}
