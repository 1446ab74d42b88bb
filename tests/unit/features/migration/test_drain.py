"""When a drain begins the next move."""

from __future__ import annotations

import types

import pytest

from kvmha.features.migration import drain
from kvmha.features.migration.pacemaker_move import FINAL_STATES, MOVED, MOVING, WAITING
from kvmha.features.migration.supervision import Reporter


class FakeMove:
    """A move whose guest has been seen to move, or not."""

    def __init__(self, name, *, is_on_drbd):
        self.guest = types.SimpleNamespace(name=name)
        self.is_on_drbd = is_on_drbd
        self.is_cold = False
        self.has_gone = False
        self.state = WAITING

    @property
    def is_over(self):
        return self.state in FINAL_STATES

    @property
    def has_left(self):
        return self.state == MOVED

    @property
    def is_half_moved(self):
        return self.state == MOVING and self.is_on_drbd and not self.has_gone

    def start(self):
        self.state = MOVING


def drained(*, is_on_drbd, at_once=2):
    made = types.SimpleNamespace(at_once=at_once, items=(), refusals=())
    work = drain.Drain(types.SimpleNamespace(host=None), "n1", made, Reporter())
    work.waiting = [FakeMove(name, is_on_drbd=is_on_drbd) for name in ("web1", "web2", "web3")]
    return work, list(work.waiting)


def names(moves):
    return [move.guest.name for move in moves]


def test_as_many_begin_as_may():
    work, (web1, _web2, _web3) = drained(is_on_drbd=False)
    assert names(work._start_next()) == ["web1", "web2"]
    web1.state = MOVED
    assert names(work._start_next()) == ["web2", "web3"]


def test_no_guest_is_waited_for_while_another_one_migrates():
    work, (_web1, web2, _web3) = drained(is_on_drbd=False)
    web2.is_cold = True
    assert names(work._start_next()) == ["web1"]


def test_while_a_guests_disk_has_moved_and_the_guest_has_not_the_cluster_is_left_as_it_is():
    work, (web1, web2, web3) = drained(is_on_drbd=True)
    for _ in range(2):
        assert names(work._start_next()) == ["web1"]
    web1.has_gone = True
    assert names(work._start_next()) == ["web1", "web2"]
    web1.state = MOVED
    assert names(work._start_next()) == ["web1", "web2"]
    web2.has_gone = True
    assert names(work._start_next()) == ["web2", "web3"]
    web2.state = web3.state = MOVED
    assert names(work._start_next()) == []


@pytest.mark.parametrize("at_once", [1, 3])
def test_all_of_them_are_moved_in_the_end(at_once):
    work, moves = drained(is_on_drbd=True, at_once=at_once)
    for _ in range(12):
        for move in work._start_next():
            move.state = MOVED if move.has_gone else move.state
            move.has_gone = True
    assert {move.state for move in moves} == {MOVED}
