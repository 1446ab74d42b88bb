"""A verb that changes something has a case in the driver, or a reason here."""

from __future__ import annotations

import argparse
import re

from kvmha.cli import main
from tests.sim.verbs import find_cases

CHANGE_NO_CLUSTER = {
    "backup status", "backup list", "backup describe", "backup files", "cluster render", "cluster show",
    "cluster describe", "cluster check", "cluster diff", "decisions", "disk list", "double-run", "drbd status",
    "drbd sync", "drill list", "drill plan", "drill report", "drill history", "export", "guest list", "guest show",
    "guest bridges", "guest nic list",
    "guest console", "guest load", "guest log", "host check", "incidents", "install-agents", "lab", "log", "metrics",
    "pool list", "preflight", "quorum", "replay", "rto", "site status", "status", "update plan", "update status",
    "snapshot list", "tasks", "whatif", "drill at-node hello", "drill at-node watch", "drill at-node ready",
    "drill at-node hunted", "image list",
}  # fmt: skip
"""They read, or write files for people on one machine."""

STEPS_OF_OTHERS = {
    "pool at-node", "site answer", "fence power-on", "drill at-node strike", "drill at-node undo", "image at-node",
    "drill at-node guard-power",
}  # fmt: skip
"""Other verbs and services call them, and they run in the cases of those."""

FAULTS = {"drill at-node hunt", "drill at-node load"}
"""They are a drill's fault themselves: one kills an agent, and one takes memory or sends packets."""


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
    listed = CHANGE_NO_CLUSTER | STEPS_OF_OTHERS | FAULTS
    driven = {verb for verb in verbs for case in find_cases() if begins(case.line, verb)}
    excused = {verb for verb in verbs for words in listed if begins(verb, words)}
    assert not verbs - driven - excused, "add a Case to tests/sim/verbs"
    assert not driven & excused, "it has a case now, so remove it from the lists here"
    assert all(any(begins(verb, words) for verb in verbs) for words in listed)


def test_the_run_of_all_tests_has_six_thousand_crash_points():
    assert sum(3 * case.points for case in find_cases()) >= 6000
