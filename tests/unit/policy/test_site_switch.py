"""When a guest that has been at the standby may run at home again."""

from __future__ import annotations

import pytest

from kvmha.policy.sites.site_switch import Absence, TurnError, end_absence

AWAY = Absence(turn=7, is_away=True, at=2000.0)


def test_a_guest_comes_home_on_disks_that_hold_its_last_backup():
    assert end_absence(AWAY, 7, 2000.0, is_held=True) == Absence(turn=7, resumed_at=2000.0)


@pytest.mark.parametrize(
    ("absence", "is_held", "reason"),
    [
        (AWAY.replace(at=1000.0), True, "do not hold its final backup"),
        (AWAY.replace(at=0.0), True, "do not hold its final backup"),
        (AWAY.replace(turn=6), True, "do not hold its final backup"),
        (AWAY, False, "do not hold its final backup"),
        (AWAY.replace(next_at=3000.0), True, "half written"),
    ],
    ids=["older backup", "unknown backup", "earlier switch", "may have run at home", "half written"],
)
def test_it_does_not_come_home_on_other_disks(absence, is_held, reason):
    with pytest.raises(TurnError, match=reason):
        end_absence(absence, 7, 2000.0, is_held=is_held)
