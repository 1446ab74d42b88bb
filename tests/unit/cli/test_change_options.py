"""Every command that changes something has --dry-run and --json, and one word to continue despite an objection."""

from __future__ import annotations

import argparse

from kvmha.cli import main

# They read and print; at most they write the file that an option names, or this node's decisions and missing files.
ONLY_READ = {
    "backup describe", "backup list", "backup status", "cluster check", "cluster diff", "cluster show", "decisions",
    "disk list", "double-run", "drbd status", "drbd sync", "drill history", "drill list", "drill plan", "drill report",
    "guest list", "guest log", "guest show", "host check", "lab status", "log", "metrics", "pool list", "preflight",
    "quorum", "replay", "site status", "snapshot list", "status", "update plan", "update status", "whatif",
    "guest load", "tasks", "guest bridges", "guest nic list", "image list",
}  # fmt: skip
TERMINALS = {"lab shell", "lab console", "guest console"}

FOR_THE_OTHER_SITE = {"site answer"}

FOR_A_TIMER = {"cluster watch"}

POWER_CUTS = {"guest stop", "guest restart", "guest remove", "guest cdrom"}
"""Their --force does not ask the guest: it cuts its power, or opens its tray."""


def commands(parser=None, words=()):
    """Yield each command for people with its options."""
    if parser is None:
        parser = main.Parser()
        main.add_verbs(parser.add_subparsers(), main.VERBS)
    if parser.get_default("handler"):
        yield " ".join(words), parser._option_string_actions
    for name, below in parser.verbs.choices.items() if parser.verbs else ():
        yield from commands(below, (*words, name))


def test_a_command_has_both_options_or_changes_nothing():
    without = {name for name, options in commands() if not {"--dry-run", "--json"} <= options.keys()}
    assert without == ONLY_READ | TERMINALS | FOR_THE_OTHER_SITE | FOR_A_TIMER


def test_the_earlier_words_for_override_work_and_are_not_shown():
    others = [options for name, options in commands() if name not in POWER_CUTS]
    earlier = [(options, word) for options in others for word in ("--force", "--despite") if word in options]
    assert len(earlier) >= 12
    for options, word in earlier:
        assert options[word].help == argparse.SUPPRESS
        assert options[word].dest in {action.dest for name, action in options.items() if name.startswith("--override")}
