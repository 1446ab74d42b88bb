"""What a node tells the others of the files that its guests lack, and what they believe of it."""

from __future__ import annotations

import json

import pytest

from kvmha.policy.guests import start_files
from kvmha.policy.guests.start_files import format_report, parse_node_reports, parse_report, renew_report
from kvmha.policy.values.units import HOUR_S
from kvmha.store.attributes import START_FILES

NOW = 1_800_000_000.0
MISSING = {"web1": (), "cloud": ("/iso/seed.iso",)}


def test_nothing_is_missing_is_another_answer_than_not_looked_at():
    report = parse_report(format_report(MISSING, at=NOW), now=NOW)
    assert report == MISSING
    assert report["web1"] == ()
    assert "db" not in report


@pytest.mark.parametrize(
    "name", ['/a "b"\\', "/ö/\N{SNOWMAN}", "/a\nb\t\x1b[1m", "/a, b;c=<d>&'", "/value++", "and 2 more"]
)
def test_a_report_is_plain_text_whatever_a_file_is_called(name):
    text = format_report({"web1": (name,)}, at=NOW)
    assert text.isascii()
    assert text.isprintable()
    assert parse_report(text, now=NOW) == {"web1": (name,)}


@pytest.mark.parametrize(
    ("age", "is_known"), [(0, True), (-30, True), (-3600, False), (23 * 3600, True), (25 * 3600, False)]
)
def test_a_report_counts_for_a_day(age, is_known):
    text = format_report(MISSING, at=NOW - age)
    assert (parse_report(text, now=NOW) is not None) == is_known


@pytest.mark.parametrize(
    "text",
    [
        format_report(MISSING, at=NOW).replace('"version":1', '"version":2'), "", "[]", "1", "null", "{", "{}",
        '{"version":1,"at":"now","guests":{}}', '{"version":1,"at":1800000000,"guests":[]}',
        '{"version":1,"at":1800000000,"guests":{"web1":7}}', f'{{"version":1,"at":1{"0" * 400},"guests":{{}}}}',
        '{"version":1,"at":NaN,"guests":{}}',
    ],
    ids=["another-version", "none", "list", "number", "null", "cut-off", "empty", "time", "guests", "files", "far",
         "no-time"],
)  # fmt: skip
def test_another_text_says_nothing(text):
    assert parse_report(text, now=NOW) is None
    assert parse_node_reports({"n1": {START_FILES.place: text}, "n2": {}}, now=NOW) == {}


def test_many_files_are_counted():
    report = parse_report(format_report({"web1": tuple(f"/{n}" for n in range(9))}, at=NOW), now=NOW)
    assert report == {"web1": ("/0", "/1", "/2", "6 more files")}


def test_a_report_on_many_guests_stays_short_and_leaves_out_who_lacks_nothing():
    lacking = {f"bad{number}": (f"/{'x' * 300}/{number}",) for number in range(100)}
    text = format_report({**{f"good{number}": () for number in range(1000)}, **lacking}, at=NOW)
    assert len(text) <= start_files.MAX_LENGTH
    report = parse_report(text, now=NOW)
    assert set(lacking) <= set(report)
    assert report["bad99"] == ("1 file",)
    assert 100 < len(report) < 1100


def test_a_report_is_written_only_if_it_changed_or_is_old():
    text = format_report(MISSING, at=NOW)
    assert renew_report(text, MISSING, now=NOW + 3600) == ""
    assert renew_report(text, {"web1": ()}, now=NOW + 3600) == format_report({"web1": ()}, at=NOW + 3600)
    assert json.loads(renew_report(text, MISSING, now=NOW + start_files.RENEW_S + 1))["at"] > NOW
    assert renew_report(text, MISSING, now=NOW - 3600)
    assert renew_report("of another version", MISSING, now=NOW) == text
    assert renew_report("", {}, now=NOW) == ""
    assert start_files.RENEW_S + 2 * HOUR_S < start_files.FRESH_S
