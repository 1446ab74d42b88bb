"""Which backups the upkeep removes after a jump of the clock."""

from __future__ import annotations

import pytest

from kvmha.cluster.state import steady_clock
from kvmha.features.backup.removal import choose_old
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.values.units import DAY_S
from tests.fakes import FakeHost

NOON = 1_800_014_400.0


@pytest.mark.parametrize("ahead_s", [14 * DAY_S, 3650 * DAY_S])
@pytest.mark.parametrize("is_pulled", [False, True])
def test_a_backup_after_a_jump_of_the_clock_replaces_none_for_three_days(mocker, ahead_s, is_pulled):
    host = FakeHost()
    host.wall_clock = lambda: NOON + host.now()
    steady_clock.note(host)
    host.wall_clock = lambda: NOON + host.now() + ahead_s
    steady_clock.note(host)
    one = Backup(id="", guest="web1", uuid="", at=NOON, is_frozen=True, checkpoint="", disks={})
    dates = {"first": NOON - 3600, "second": NOON, "third": host.wall_clock()}
    backups = [one.replace(id=name, **{"pulled_at" if is_pulled else "at": at}) for name, at in dates.items()]
    catalog = mocker.Mock(backups=backups, **{"of_guest.return_value": backups})
    settings = BackupSettings(repository="", password_file="", keep={"daily": 2})
    assert choose_old(host, catalog, settings, "web1") == ()
    host.clock += 3 * DAY_S
    assert choose_old(host, catalog, settings, "web1") == (backups[0],)


def test_a_clock_that_stays_ahead_drops_no_monthly_backup_early(mocker):
    host = FakeHost()
    host.wall_clock = lambda: NOON + host.now()
    steady_clock.note(host)
    host.wall_clock = lambda: NOON + host.now() + 3650 * DAY_S
    steady_clock.note(host)
    host.clock += 4 * DAY_S
    one = Backup(id="", guest="web1", uuid="", at=NOON, is_frozen=True, checkpoint="", disks={})
    dates = {"november": NOON - 60 * DAY_S, "december": NOON - 30 * DAY_S, "january": NOON, "new": host.wall_clock()}
    backups = [one.replace(id=name, at=at) for name, at in dates.items()]
    catalog = mocker.Mock(backups=backups, **{"of_guest.return_value": backups})
    settings = BackupSettings(repository="", password_file="", keep={"monthly": 2})
    assert choose_old(host, catalog, settings, "web1") == (backups[0],)
    host.clock += 62 * DAY_S
    assert choose_old(host, catalog, settings, "web1") == (backups[0], backups[1])
