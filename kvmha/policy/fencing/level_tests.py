"""The tests in which a fencing level has really stopped its node, or has not, as the cluster keeps them.

Invariant: a test that has passed counts only for the same devices with the same options. One that has failed counts
for every level with one of its devices, whatever their options, until that level passes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal

from kvmha.policy.fencing.fencing_proof import SAID_LIMIT, FencePath
from kvmha.record import Record
from kvmha.store.attributes import LEVEL_TESTS

# The node died and no other; it ran on, another died, or a device failed; the test is under way, or was cut short.
LevelTestResult = Literal["passed", "failed", "begun"]
PASSED: Final = "passed"
FAILED: Final = "failed"
BEGUN: Final = "begun"

LONGEST_TEST_S = 600.0
CLOCKS_APART_S = 2.0


class LevelTest(Record):
    """One test of one level of a node."""

    target: str
    tester: str
    """The node from which it was run."""
    options: Mapping[str, str]
    """By device that was tested, the word for its options that its paths have; empty for a watchdog."""
    at: float
    """When it began, in seconds since the epoch."""
    result: LevelTestResult = BEGUN
    ended_at: float = 0.0
    said: str = ""
    """Why it failed."""
    off_s: Mapping[str, float] = {}
    """By device, the seconds of its agent's whole action ``off``, from the agent's start and without its ``delay``."""


def add_test(before: Iterable[LevelTest], test: LevelTest) -> tuple[LevelTest, ...]:
    """Return a node's tests with one more. A result replaces all tests of its devices, and a beginning no result."""
    kept = (
        earlier
        for earlier in before
        if earlier.options.keys().isdisjoint(test.options) or (test.result == BEGUN and earlier.result != BEGUN)
    )
    return (*kept, test)


def is_during_test(tests: Iterable[LevelTest], at: float) -> bool:
    """Tell whether a test had switched its node off, or cut it off, at a moment."""
    # Pacemaker's history has whole seconds, by the clock of another node.
    return any(
        test.at - CLOCKS_APART_S <= at <= (test.ended_at or test.at + LONGEST_TEST_S) + CLOCKS_APART_S for test in tests
    )


def find_off_times(tests: Iterable[LevelTest], paths: Iterable[FencePath]) -> dict[tuple[str, str], float]:
    """Return by device and target the seconds that switching off took, where the device is still the same."""
    current = {(path.device, path.target): path.options for path in paths}
    return {
        (device, test.target): seconds
        for test in tests
        for device, seconds in test.off_s.items()
        if test.result == PASSED and current.get((device, test.target)) == test.options.get(device)
    }


def format_tests(tests: Iterable[LevelTest]) -> str:
    """Return a node's tests as the value of its attribute."""
    rows = [
        {
            "tester": test.tester,
            "options": dict(test.options),
            "at": int(test.at),
            "result": test.result,
            "ended_at": int(test.ended_at),
            "said": test.said[:SAID_LIMIT],
            "off_s": {device: round(seconds, 2) for device, seconds in test.off_s.items()},
        }
        for test in tests
    ]
    return LEVEL_TESTS.render({"tests": rows})


def parse_tests(target: str, attributes: Mapping[str, str]) -> tuple[LevelTest, ...]:
    """Return the tests in a node's attributes; nothing for what cannot be read, which leaves its levels unproven."""
    text = LEVEL_TESTS.find(attributes)
    return LEVEL_TESTS.load(text, lambda stored: tuple(_parse_test(target, row) for row in stored["tests"])) or ()


def _parse_test(target: str, row: Any) -> LevelTest:
    if row["result"] not in (PASSED, FAILED, BEGUN):
        raise ValueError(row["result"])
    return LevelTest(
        target=target,
        tester=str(row["tester"]),
        options={device: str(word) for device, word in row["options"].items()},
        at=float(row["at"]),
        result=row["result"],
        ended_at=float(row["ended_at"]),
        said=str(row["said"]),
        off_s={device: float(seconds) for device, seconds in row["off_s"].items()},
    )
