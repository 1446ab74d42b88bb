"""When a drain begins the next move."""

from __future__ import annotations

import types

import pytest

from kvmha.features.migration import drain
from kvmha.features.migration.pacemaker_move import FINAL_STATES, MOVED, MOVING, WAITING
from kvmha.features.migration.supervision import Reporter


class FakeMove:
    """A move whose state the test sets."""

    def __init__(self, name):
        self.guest = types.SimpleNamespace(name=name)
        self.is_cold = False
        self.state = WAITING

    @property
    def is_over(self):
        return self.state in FINAL_STATES

    @property
    def has_left(self):
        return self.state == MOVED

    def start(self):
        self.state = MOVING


def drained(*, at_once=2):
    made = types.SimpleNamespace(at_once=at_once, items=(), refusals=())
    work = drain.Drain(types.SimpleNamespace(host=None), "n1", made, Reporter())
    work.waiting = [FakeMove(name) for name in ("web1", "web2", "web3")]
    return work, list(work.waiting)


def names(moves):
    return [move.guest.name for move in moves]


def test_as_many_begin_as_may():
    work, (web1, _web2, _web3) = drained()
    assert names(work._start_next()) == ["web1", "web2"]
    web1.state = MOVED
    assert names(work._start_next()) == ["web2", "web3"]


def test_no_guest_is_waited_for_while_another_one_migrates():
    work, (_web1, web2, _web3) = drained()
    web2.is_cold = True
    assert names(work._start_next()) == ["web1"]


@pytest.mark.parametrize("at_once", [1, 3])
def test_all_of_them_are_moved_in_the_end(at_once):
    work, moves = drained(at_once=at_once)
    for _ in range(12):
        for move in work._start_next():
            move.state = MOVED
    assert {move.state for move in moves} == {MOVED}
