"""A home gives no guest away, and starts none, for a request that is late or meets half-written disks."""

from __future__ import annotations

import pytest

from kvmha.policy.sites.site_switch import Absence, TurnError, end_absence, open_absence


def test_a_switch_that_was_cancelled_does_not_stop_the_guest():
    cancelled = end_absence(Absence(turn=5, is_away=True), 5, 0.0, is_held=False)
    with pytest.raises(TurnError, match="this switch was cancelled"):
        open_absence(cancelled, 5, is_held=False)
    assert open_absence(cancelled, 6, is_held=False).is_away


def test_half_written_disks_are_not_sent_to_the_standby():
    with pytest.raises(TurnError, match="its disks are half written"):
        open_absence(Absence(turn=5, is_away=True, at=100.0, next_at=200.0), 6, is_held=True)


def test_the_end_of_an_earlier_switch_does_not_start_a_guest_that_has_left_again():
    with pytest.raises(TurnError, match="a later switch has begun"):
        end_absence(Absence(turn=6, is_away=True, at=100.0), 5, 100.0, is_held=True)
