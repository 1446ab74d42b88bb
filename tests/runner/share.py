"""CI's share of the tests that take turns: a plugin of pytest with the option --share.

A share has a fixed number of tests. More tests make the round longer, and not the run.
"""

from __future__ import annotations

import hashlib
from collections import Counter

import pytest

from tests.runner.seconds import find_seconds, read_table
from tests.seed import SEED

LONGEST_S = 120
"""The tests of a file get no turn if each takes longer than this, on average."""


def choose(tests, count, seed):
    """Return the tests whose turn it is. Each test has the same chance."""
    return set(sorted(tests, key=lambda test: hashlib.sha256(f"{seed} {test}".encode()).digest())[:count])


def find_long_files(tests, table):
    """Return the files whose tests are too long for a share."""
    counts = Counter(test.partition("::")[0] for test in tests)
    return {file for file, count in counts.items() if find_seconds(table, file) > count * LONGEST_S}


def pytest_addoption(parser):
    parser.addoption("--share", metavar="N+M", help="run N ordinary and M slow tests, which the seed chooses")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    """Keep the share, of those tests that the marks have left."""
    long_files = find_long_files([item.nodeid for item in items], read_table())
    yield
    short = [item for item in items if item.nodeid.partition("::")[0] not in long_files]
    slow = {item.nodeid for item in short if item.get_closest_marker("slow")}
    ordinary = {item.nodeid for item in short} - slow
    ordinary_count, slow_count = map(int, config.getoption("--share").split("+"))
    chosen = choose(ordinary, ordinary_count, SEED) | choose(slow, slow_count, SEED)
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in chosen])
    items[:] = [item for item in items if item.nodeid in chosen]
