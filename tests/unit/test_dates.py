"""Points in time as text."""

from __future__ import annotations

import re
import time

import pytest

from kvmha.host import dates


@pytest.fixture
def east(monkeypatch):
    """A node whose clock is two hours ahead of UTC."""
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "EET-2")
        time.tzset()
        yield
    time.tzset()


def test_only_the_local_time_follows_the_zone(east):
    assert dates.format_local(1e9, dates.WITH_ZONE) == "2001-09-09 03:46:40 EET"
    assert dates.format_utc(1e9) == "2001-09-09 01:46:40"


@pytest.mark.parametrize("at", [1e30, -1e30, float("inf"), float("nan")])
def test_what_is_no_time_is_a_dash(at):
    assert (dates.format_local(at), dates.format_utc(at)) == ("-", "-")


def test_no_other_module_formats_a_time_unless_for_a_foreign_program(checkout):
    library = checkout / "kvmha"
    paths = (path for path in library.rglob("*.py") if library / "tools" not in path.parents)
    assert [path for path in paths if re.search(r"strftime|\w:%Y", path.read_text())] == [library / "host/dates.py"]
