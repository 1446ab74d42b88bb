"""What the command kvmha may import before it does anything: people wait for --version and --help."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

from kvmha.cli.main import VERBS

OF_THE_COMMAND = {"kvmha", "kvmha.cli", "kvmha.cli.main", "kvmha.errors", "kvmha.host", "kvmha.record"}
OF_THE_COMMAND |= {"kvmha.remedy", "kvmha.running_command"}

HEAVY = {"asyncio", "jinja2", "libvirt", "lxml", "psutil", "rich", "subprocess", "yaml"}

FEW = 10
"""Modules of kvmha that the help of a verb may load beyond those: values that its text has, and what they need."""

PRINT_MODULES = """\
import atexit, json, sys
atexit.register(lambda: print(json.dumps(sorted(sys.modules)), file=sys.stderr))
from kvmha.cli.main import main
main(sys.argv[1:])
"""


def modules_of(checkout, *words):
    """Return the exit code and the names of all modules that are loaded at the end."""
    argv = [sys.executable, "-c", PRINT_MODULES, *words]
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, set(json.loads(done.stderr.splitlines()[-1]))


def ours(modules):
    """Return kvmha's, without the one that stands in where Python was built without pidfd_open."""
    stand_in = set() if hasattr(os, "pidfd_open") else {"kvmha.host.system_calls"}
    return {name for name in modules if name.partition(".")[0] == "kvmha"} - stand_in


@pytest.mark.parametrize("word", ["--version", "--help"])
def test_the_command_itself_loads_no_verb(checkout, word):
    code, modules = modules_of(checkout, word)
    assert (code, ours(modules)) == (0, OF_THE_COMMAND)
    assert not modules & HEAVY


@pytest.mark.parametrize("verb", VERBS)
@pytest.mark.in_turns
def test_the_help_of_a_verb_does_not_load_what_the_verb_works_with(checkout, verb):
    code, modules = modules_of(checkout, verb, "--help")
    assert code == 0
    assert not modules & HEAVY
    more = {name for name in ours(modules) - OF_THE_COMMAND if not name.startswith("kvmha.cli.")}
    assert len(more) <= FEW, sorted(more)


def test_the_assertion_can_fail(checkout, tmp_path):
    # What is refused late has loaded the verb's work.
    _code, modules = modules_of(checkout, "status", "--cib", str(tmp_path / "none.xml"))
    assert modules & HEAVY
