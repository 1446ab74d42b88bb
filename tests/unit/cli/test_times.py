"""Dates and times as people type them."""

from __future__ import annotations

import calendar
import random
import time

import pytest

from kvmha.cli.backups import backup_choice
from kvmha.cli.times import parse_past, parse_period

DAY = calendar.timegm((2026, 12, 25, 0, 0, 0))
HALF_PAST_ONE = DAY + 13.5 * 3600


@pytest.fixture(autouse=True)
def an_hour_east(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "start", "length_s"),
    [
        ("2026-12-25", DAY - 3600, 86_400),
        ("2026-12-25Z", DAY, 86_400),
        ("2026-12-25+02:00", DAY - 7200, 86_400),
        ("2026-12-25 -05:00", DAY + 5 * 3600, 86_400),
        ("2026-12-25 13:30", HALF_PAST_ONE - 3600, 60),
        ("2026-12-25-13:30", HALF_PAST_ONE - 3600, 60),
        ("2026-12-25_13:30", HALF_PAST_ONE - 3600, 60),
        (" 2026-12-25  13:30 UTC ", HALF_PAST_ONE, 60),
        ("2026-12-25-13:30-05:00", HALF_PAST_ONE + 5 * 3600, 60),
        ("2026-12-25T13:30:05.123456Z", HALF_PAST_ONE + 5, 1),
        ("2026-12-25 13:30:05+0530", HALF_PAST_ONE + 5 - 5.5 * 3600, 1),
    ],
)
def test_each_option_reads_a_time_alike(text, start, length_s):
    assert parse_past("--since", text, now=2 * DAY) == start
    assert backup_choice.parse_until(text) == (pytest.approx(start + length_s - 0.001, abs=1e-4),)


@pytest.mark.parametrize(
    "text",
    ["2026-12-25-1330", "2026-12-25-13", "2026-12-25 13", "2026-02-30", "2026-12-25 24:00", "2026-12-25 1:30 CET"],
)
def test_what_may_mean_something_else_is_refused(text):
    with pytest.raises(ValueError):  # noqa: PT011
        parse_period(text)


def test_the_night_in_which_the_clocks_go_back_has_a_time_twice():
    first, second = parse_period("2026-10-25 02:30").ends
    assert second - first == 3600


def test_any_text_is_a_period_or_a_value_error():
    chance = random.Random(1)
    understood = 0
    for _ in range(3000):
        letters = list(chance.choice(["2026-12-25T13:30:05.5+01:00", "0001-01-01 00:00-23:59", "9999-12-31"]))
        letters[chance.randrange(len(letters))] = chance.choice("0123456789-:TZ+ .")
        try:
            period = parse_period("".join(letters))
        except ValueError:
            continue
        understood += 1
        assert period.start < min(period.ends)
    assert understood > 300
