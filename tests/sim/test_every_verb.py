"""A verb that changes something has a case in the driver and passes the frame, or has a reason here.

test_verbs.py sees the frame by the task that each case writes.
"""

from __future__ import annotations

import argparse
import re

import pytest

from kvmha.cli import main
from tests.sim.verbs import find_cases

pytestmark = pytest.mark.quick

CHANGE_NO_CLUSTER = {
    "backup status", "backup list", "backup describe", "backup files", "cluster render", "cluster show",
    "cluster describe", "cluster check", "cluster diff", "decisions", "disk list", "double-run", "drbd status",
    "drbd sync", "drill list", "drill plan", "drill report", "drill history", "export", "guest list", "guest show",
    "guest bridges", "guest nic list",
    "guest console", "guest load", "guest log", "host check", "incidents", "install-agents", "lab", "log", "metrics",
    "pool list", "preflight", "quorum", "replay", "report", "rto", "site status", "status", "update plan",
    "update status", "snapshot list", "tasks", "whatif", "image list",
}  # fmt: skip
"""They read, or write files for people on one machine."""

STEPS_OF_OTHERS = {"site answer", "fence power-on"}
"""Other verbs and services call them, and they run in the cases of those."""

WITHOUT_FRAME = {
    "alerts --tell": "it only sends messages, every few minutes",
    "cluster facts --publish": "it only tells the other nodes what this one has",
    "cluster watch": "a run that only publishes what it sees leaves no task; see test_tasks_of_timers.py",
    "at-node drill-guard-runner": "it ends the fault of a drill, whose own task tells that its runner has died",
    "fence prove": "it only asks the devices, and records their answers; with --power-cycle it is a drill, with a task",
}
"""The cases that leave no task, by the beginning of their command, with the reason."""


def list_verbs(parser, words=()):
    below = [action.choices for action in parser._actions if isinstance(action, argparse._SubParsersAction)]
    if not below:
        yield " ".join(words)
    for name, child in below[0].items() if below else ():
        yield from list_verbs(child, (*words, name))


def list_all_verbs():
    parser = main.Parser()
    main.add_verbs(parser.add_subparsers(), main.VERBS)
    return set(list_verbs(parser))


def begins(line, words):
    # These verbs stand behind the guest.
    line = re.sub(r"^guest nic \S+ (?=\S)", "guest nic ", line)
    return f"{line} ".startswith(f"{words} ")


def test_each_verb_is_in_the_driver_or_has_a_reason():
    verbs = list_all_verbs()
    listed = CHANGE_NO_CLUSTER | STEPS_OF_OTHERS
    driven = {verb for verb in verbs for case in find_cases() if begins(case.line, verb)}
    excused = {verb for verb in verbs for words in listed if begins(verb, words)}
    assert not verbs - driven - excused, "add a Case to tests/sim/verbs"
    assert not driven & excused, "it has a case now, so remove it from the lists here"
    assert all(any(begins(verb, words) for verb in verbs) for words in listed)


def test_the_run_of_all_tests_has_six_thousand_crash_points():
    assert sum(3 * case.points for case in find_cases()) >= 6000


def test_each_verb_without_a_frame_has_a_case():
    assert all(any(begins(case.line, words) for case in find_cases()) for words in WITHOUT_FRAME)
