"""How long each file of tests takes: the table, and the plugin of pytest that measures it.

``python -m tests.runner.seconds`` renews the table from what the runs of --all in this checkout have measured.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from pathlib import Path

import pytest

from tests.runner.marks import CHECKOUT

TABLE = Path(__file__).with_name("seconds.txt")
MEASURED = CHECKOUT / "build/tests/seconds.txt"

LINE = re.compile(r"^took (\d+) s: (tests/\S+)$", re.MULTILINE)
LEAST_S = 3
"""A shorter file gets no line of its own."""

SHARED_LABS = ("session_lab", "uml_lab")
"""Fixtures of the session. Each part makes them once, whichever file is the first to ask."""


def parse(text):
    """Return the seconds by path, as they are written; of two lines the later one."""
    rows = (line.split() for line in text.splitlines() if line and not line.startswith("#"))
    return {path: seconds for seconds, path in rows}


def read_table():
    """Return the seconds by path."""
    return {path: int(seconds.lstrip("~")) for path, seconds in parse(TABLE.read_text()).items()}


def find_seconds(table, file):
    """Return the seconds of a file. One without a line has those of its folder."""
    folders = [path for path in table if path.endswith("/") and file.startswith(path)]
    return table[file if file in table else max(folders, key=len)]


def format_measured(outputs):
    """Return lines for the table from the outputs of a run's stages, of which two may have tests of one file."""
    seconds = Counter()
    for number, path in LINE.findall("\n".join(outputs)):
        seconds[path] += int(number)
    return "".join(f"{number} {path}\n" for path, number in seconds.items())


def renew(table, measured):
    """Return the text of the table with measured seconds in the place of the earlier ones, for the files that exist."""
    comments = [line for line in table.splitlines() if line.startswith("#")]
    rows = sorted({**parse(table), **parse(measured)}.items())
    return "\n".join([*comments, *(f"{seconds} {path}" for path, seconds in rows if (CHECKOUT / path).exists()), ""])


class Stopwatch:
    """Prints the seconds of each file in which nothing has failed."""

    def __init__(self):
        self.seconds = Counter()
        self.failed = set()
        self.shared_s = 0.0

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        begun = time.monotonic()
        try:
            return (yield)
        finally:
            if fixturedef.argname in SHARED_LABS and fixturedef.scope == "session":
                self.shared_s += time.monotonic() - begun

    def pytest_runtest_logreport(self, report):
        path = report.nodeid.partition("::")[0]
        self.seconds[path] += report.duration - self.shared_s
        self.shared_s = 0.0
        if report.failed:
            self.failed.add(path)

    def pytest_terminal_summary(self, terminalreporter, config):
        workers = getattr(config.option, "numprocesses", None) or 1
        for path, seconds in self.seconds.items():
            if path not in self.failed and seconds / workers >= LEAST_S:
                terminalreporter.write_line(f"took {seconds / workers:.0f} s: {path}")


def pytest_configure(config):
    config.pluginmanager.register(Stopwatch())


if __name__ == "__main__":
    if not MEASURED.exists():
        raise SystemExit(f"no such file: {MEASURED} (./dev test --all writes it)")
    TABLE.write_text(renew(TABLE.read_text(), MEASURED.read_text()))
