"""When the cluster and libvirt are asked while guests move."""

from __future__ import annotations

from types import SimpleNamespace

from kvmha.features.migration import supervision
from tests.fakes import FakeHost


class OnItsWay:
    """A move that libvirt has a job for until a moment, and that is over some seconds after it."""

    def __init__(self, host, arrives_at, limit=600.0):
        self.host = host
        self.arrives_at = arrives_at
        self.limit = limit
        self.looked_at = []
        self.is_late = False

    def update_progress(self):
        return self.host.now() < self.arrives_at

    def update_state(self):
        self.looked_at.append(self.host.now())

    def check_timeout(self):
        self.is_late = self.host.now() > self.limit

    @property
    def is_over(self):
        return self.is_late or self.host.now() > self.arrives_at + 3.0


def watched(host, *moves):
    context = SimpleNamespace(host=host, refresh_status=lambda: None)
    active_moves = lambda: [] if all(move.is_over for move in moves) else moves  # noqa: E731
    supervision.wait_for_moves(context, active_moves, supervision.Reporter())


def test_while_libvirt_moves_all_guests_the_cluster_is_not_asked_and_neither_when_they_arrive():
    host = FakeHost()
    host.clock = 0.0
    first = OnItsWay(host, 10.0)
    second = OnItsWay(host, 10.0)
    watched(host, first, second)
    assert first.looked_at
    assert first.looked_at[0] >= 9.5 + supervision.ARRIVAL_DELAY_S


def test_one_that_is_not_on_its_way_has_the_cluster_asked():
    host = FakeHost()
    host.clock = 0.0
    there = OnItsWay(host, 0.0)
    moving = OnItsWay(host, 10.0)
    watched(host, there, moving)
    assert there.looked_at[:3] == [0.0, 2.0, 4.0]


def test_a_job_without_end_does_not_keep_a_move_from_being_late():
    host = FakeHost()
    host.clock = 0.0
    move = OnItsWay(host, 10_000.0, limit=60.0)
    watched(host, move)
    assert move.is_late
    assert host.now() < 62.0
