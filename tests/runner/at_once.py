"""A run of ./dev test without stages: one pytest, for the quick tests or for those that were named."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.runner import plans
from tests.runner.marks import CHECKOUT


def list_named(words):
    """Return the files and folders among pytest's arguments."""
    paths = (Path(word.partition("::")[0]) for word in words if word)
    return [os.path.relpath(path, CHECKOUT) for path in paths if os.path.exists(path)]


def needs_lab(options, words):
    """Tell whether the run may bring up a cluster."""
    named = list_named(words)
    if options.quick or options.python or options.seed:
        return False
    return options.vagrant or not named or any(path == "tests" or path.startswith("tests/lab") for path in named)


def choose_arguments(options, words):
    """Return the arguments of pytest. The user's come last, so that their -m counts."""
    marks = plans.ALL if options.all else plans.ORDINARY
    if options.seed:
        return ["tests/sim/test_walk.py", "--seed", options.seed, *words]
    if options.quick or options.python:
        marks = marks if list_named(words) or options.all else "quick"
        return ["--numprocesses=auto", "--dist=worksteal", "-m", f"{marks} and not system", *words]
    if options.vagrant:
        marks = "vagrant" if options.all else "vagrant and machine"
    return [*(["--strict-skips"] if needs_lab(options, words) else []), "-m", marks, *words]


def run(options, words):
    """Become pytest; for a lab, build the package and its image first."""
    if options.vagrant:
        os.environ["KVMHA_TEST_KERNEL"] = "vagrant"
    if needs_lab(options, words):
        for stage in (plans.PACKAGE, plans.IMAGE):
            if code := subprocess.call(stage.argv):
                sys.exit(code)
    os.execv(sys.executable, [sys.executable, "-m", "pytest", *choose_arguments(options, words)])
