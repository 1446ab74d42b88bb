"""What the simulation adds to pytest: --seed, the skip without Pacemaker's tools, and the count of crash points."""

from __future__ import annotations

import shutil
import sys
from collections import Counter

import pytest


def judge(met, stories):
    """End a test: it fails for the stories of violations, and is an expected failure for known faults."""
    if stories:
        pytest.fail("\n\n".join(stories), pytrace=False)
    if met:
        pytest.xfail("; ".join(f"issue {known.issue}: {known.what}" for known in met))


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, help="run the random walk of the simulation with this seed only")


def pytest_runtest_setup(item):
    if item.nodeid.startswith("tests/sim/") and not shutil.which("crm_simulate", path="/usr/sbin:/usr/bin"):
        pytest.skip("needs pacemaker-cli-utils")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    tried = getattr(sys.modules.get("tests.sim.driver"), "tried", Counter())
    tried.clear()
    try:
        return (yield)
    finally:
        item.user_properties += [("crash points", dict(tried))] if tried else []


def pytest_terminal_summary(terminalreporter):
    total = Counter()
    for outcome in ("passed", "failed", "xfailed"):
        for report in terminalreporter.stats.get(outcome, ()):
            total.update(dict(report.user_properties).get("crash points", {}))
    if total:
        kinds = ", ".join(f"{kind} {count}" for kind, count in total.most_common())
        terminalreporter.write_line(f"the simulation tried {sum(total.values())} crash points: {kinds}")
