"""What a standby concludes from backups that another site has written."""

from __future__ import annotations

import random
import time

import pytest

from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.disk_pieces import count_pieces, piece_size
from kvmha.policy.backups.retention import choose_outdated
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.pulled_backups import backup_error, parse_pieces, plan_change
from kvmha.policy.sites.site import TAKEN, Pull, Replica, SiteState, format_slow_line
from kvmha.policy.values.units import DAY_S

MIB = 1 << 20
GIB = 1 << 30
NOW = 1_800_000_000.0

UUID, OTHER = (f"6a1f5c1e-0000-4000-8000-00000000000{number}" for number in (1, 2))

REPLICA = Replica(guest="web1", uuid=UUID, backup="b", at=NOW)


def backup(at=NOW, **fields):
    usual = {"id": str(at), "guest": "web1", "uuid": UUID, "disks": {"vda": GIB}, "data": {"vda": GIB}}
    return Backup(at=at, is_frozen=False, checkpoint="", version=2, **{**usual, **fields})


@pytest.mark.parametrize(
    "fields",
    [
        {"guest": ""}, {"guest": "../web1"}, {"guest": "web1\n"}, {"guest": "-web1"}, {"guest": "w" * 300},
        {"made_as": "a/b"}, {"uuid": "../x"}, {"at": -1.0}, {"order": float("nan")}, {"order": 1e18},
        {"disks": {"nvram": 1}, "data": {"nvram": 1}}, {"disks": {"vd*": 1}, "data": {"vd*": 1}},
        {"disks": {"vda": -GIB}}, {"disks": {"vda": 1 << 60}}, {"data": {"vda": 2 * GIB}}, {"data": {}},
        {"bytes_stored": -1},
    ],
)  # fmt: skip
def test_a_backup_that_kvmha_would_not_make_is_refused_in_printable_words(fields):
    assert backup_error(backup()) == ""
    error = backup_error(backup(**fields))
    assert error
    assert error.isprintable()


@pytest.mark.parametrize("path", ["/vda", "/vda/000000", "/vda/000001/00", "/vda/0/0", "/vda/000000/00/x"])
def test_a_file_that_is_no_piece_of_its_disk_is_refused(path):
    assert parse_pieces(["/vda/000000/ff", "/vdaa/000000/01", "/domain.xml"], "vda", GIB) == {255}
    with pytest.raises(ValueError, match="is not a part of vda"):
        parse_pieces([path], "vda", GIB)


def list_mib(pieces, size):
    step = piece_size(size) // MIB
    return {mib for index in pieces for mib in range(index * step, min((index + 1) * step, size // MIB))}


@pytest.mark.parametrize("seed", range(20))
def test_a_change_empties_just_what_no_piece_covers_any_more(seed):
    choose = random.Random(seed)
    sizes = [choose.choice((9 * MIB, 70 * MIB, 513 * GIB)) for _ in range(2)]
    old, new = ({index for index in range(min(count_pieces(size), 20)) if choose.random() < 0.5} for size in sizes)
    change = plan_change(old, sizes[0], new, sizes[1])
    before = list_mib(old, sizes[0])
    after = list_mib(new, sizes[1])
    emptied = [mib for start, length in change.zeros for mib in range(start // MIB, (start + length) // MIB)]
    assert emptied == sorted(before - after)
    assert (change.size, change.growth) == (len(after) * MIB, len(after - before) * MIB)


def test_a_guest_with_two_names_has_the_later_one_and_a_backup_that_is_aside_is_none():
    backups = [backup(1.0), backup(2.0, guest="www"), backup(3.0, guest="www", is_aside=True)]
    assert site_pull.list_guests(backups) == {"www": backups[1:2]}


def test_an_earlier_date_is_no_step_back_after_a_clock_was_set_right():
    held = backup()
    later = backup(NOW - 600)
    assert not site_pull.is_backward(REPLICA, [held, later], later)
    assert site_pull.is_backward(REPLICA, [later], later)


def test_rates_and_estimates_leave_out_the_first_backup():
    backups = [backup(NOW + 3600 * hour, bytes_stored=36 * MIB if hour else GIB) for hour in range(4)]
    assert site_pull.find_change_rate(backups) == pytest.approx(MIB / 100, abs=0.1)
    assert (site_pull.find_change_rate(backups[:1]), site_pull.find_change_rate([])) == (0.0, 0.0)
    assert site_pull.find_change_rate([backups[0], backup(NOW + 7 * DAY_S, bytes_stored=7 * DAY_S)]) == 1.0
    assert site_pull.estimate_copy(REPLICA, backups, backups[2]) == 72 * MIB
    assert site_pull.estimate_copy(REPLICA.replace(backup=""), backups, backups[2]) == GIB


def test_a_slow_line_is_said_with_both_rates():
    replicas = {name: REPLICA.replace(change_rate=GIB / 3600) for name in "ab"}
    state = SiteState(replicas=replicas, pull=Pull(line_rate=1.5 * GIB / 3600))
    said = "the link is too slow: the guests change 2.0 GiB an hour, and the link carries 1.5 GiB an hour"
    assert format_slow_line(state) == said
    assert format_slow_line(state.replace(pull=Pull())) == ""
    assert format_slow_line(state.replace(replicas={**replicas, "a": replicas["a"].replace(state=TAKEN)})) == ""


def test_a_clock_counts_as_ahead_until_the_backup_that_showed_it_has_a_successor():
    ahead = backup(NOW + 600)
    seen = site_pull.judge_clock(Pull(), [ahead], [REPLICA], NOW)
    assert seen.clock_ahead_s >= 600
    assert site_pull.judge_clock(seen, [ahead], [REPLICA], NOW + 900) == seen
    later = [backup(NOW + 1000)]
    assert site_pull.judge_clock(seen, later, [REPLICA.replace(at=ahead.at)], NOW + 1100) == seen
    assert site_pull.judge_clock(seen, later, [REPLICA.replace(at=NOW + 1000)], NOW + 1200) == Pull()


def test_false_backups_of_any_date_or_guest_displace_no_real_one():
    settings = BackupSettings(repository="r", password_file="p", keep={"daily": 4}, keep_within_s=0, keep_by_hand=1)
    real = [backup(NOW - days * DAY_S, pulled_at=NOW - days * DAY_S, is_by_hand=True) for days in (4, 3, 2, 1)]
    false = [backup(NOW + day * DAY_S, pulled_at=NOW + day, is_by_hand=True) for day in range(50)]
    outdated = choose_outdated([*real, *false], settings, now=NOW + 60, local_time=time.gmtime)
    assert outdated == (real[0], *false[:-1])
    others = [each.replace(uuid=OTHER, pulled_at=each.at) for each in false]
    assert choose_outdated([*real, *others], settings, now=others[-1].at, local_time=time.gmtime) == tuple(others[:-4])
