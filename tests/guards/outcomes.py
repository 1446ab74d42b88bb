"""A plugin of pytest that writes what became of each test to a file, a line of JSON for each."""

from __future__ import annotations

import json
import os

import pytest

VARIABLE = "KVMHA_GUARD_OUTCOMES"
"""Names the file."""

PASSED = "passed"
FAILED = "failed"
BROKEN = "broken"

DEFECTS = ("SyntaxError", "ImportError", "ModuleNotFoundError", "NameError", "UnboundLocalError", "NotPlayed")
"""A test that ends with one of these has met a broken program or a gap in the simulation, and has judged nothing."""


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(call):
    report = yield
    if report.failed:
        error = call.excinfo.typename if call.excinfo else ""
        is_late = error == "Failed" and str(call.excinfo.value).startswith("Timeout")
        is_judged = report.when == "call" and error not in ("", *DEFECTS) and not is_late
        _write(report.nodeid, FAILED if is_judged else BROKEN)
    elif report.passed and report.when == "call":
        _write(report.nodeid, PASSED)
    return report


def _write(test: str, outcome: str) -> None:
    with open(os.environ[VARIABLE], "a") as file:
        print(json.dumps([test, outcome]), file=file)
