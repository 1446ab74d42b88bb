"""A jump of the clock makes nothing older."""

from __future__ import annotations

import pytest

from kvmha.cluster.state import steady_clock
from kvmha.policy.values.units import DAY_S
from kvmha.store.files import CLOCK_JUMPS, CLOCK_NOTED
from tests.fakes import FakeHost

KEPT_S = 7 * DAY_S
JUMPS_S = (300, 14 * DAY_S, 3650 * DAY_S)


class Machine(FakeHost):
    def __init__(self):
        super().__init__()
        self.zero = 1.8e9
        steady_clock.note(self)

    def wall_clock(self):
        return self.zero + self.clock

    def jump(self, seconds):
        self.zero += seconds
        steady_clock.note(self)

    def reboot(self, off_s):
        self.zero += self.clock + off_s
        self.clock = 0.0
        self.remove(CLOCK_NOTED.path)
        steady_clock.note(self)

    def find_doubt_s(self):
        return self.wall_clock() - steady_clock.read_earliest(self, KEPT_S)


@pytest.mark.parametrize("seconds", JUMPS_S)
@pytest.mark.parametrize("was_behind", [False, True])
def test_a_jump_forward_is_believed_only_after_the_time_for_which_things_are_kept(seconds, was_behind):
    host = Machine()
    host.jump(-seconds * was_behind)
    assert host.find_doubt_s() == 0
    host.jump(seconds)
    host.clock += KEPT_S - 1
    assert host.find_doubt_s() == seconds
    host.clock += 1
    assert host.find_doubt_s() == 0


def test_a_jump_counts_before_it_is_noted_and_no_longer_when_it_is_taken_back():
    host = Machine()
    host.zero += DAY_S
    assert host.find_doubt_s() == DAY_S
    host.jump(0)
    host.jump(-DAY_S)
    assert host.find_doubt_s() == 0


def test_a_reboot_is_no_jump_but_a_boot_into_another_year_is():
    host = Machine()
    host.reboot(600)
    assert host.find_doubt_s() == 0
    host.reboot(365 * DAY_S)
    for _ in range(7):
        assert host.find_doubt_s() == 365 * DAY_S
        host.clock += DAY_S
        steady_clock.note(host)
        host.reboot(600)
    assert host.find_doubt_s() == 0


@pytest.mark.parametrize("text", [b"", b"[]", b'{"at": "noon"}'])
def test_a_damaged_note_is_replaced(text):
    host = Machine()
    host.files[CLOCK_JUMPS.path] = text
    host.jump(0)
    host.jump(DAY_S)
    assert host.find_doubt_s() == DAY_S
