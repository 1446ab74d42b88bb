"""A scratch copy of the checkout, in which tests run with and without a guard."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.guards import outcomes
from tests.guards.catalogue import Guard

QUICK = "not slow and not soak and not system and not lab and not drbd and not vagrant"

TIMEOUT_S = 180
"""For one test: without a guard, a loop may never end."""

NOT_COPIED = shutil.ignore_patterns(".*", "__pycache__", "node_modules", "build", "dist")


@dataclass(frozen=True)
class Run:
    """What a run of pytest has shown. Tests that were skipped or left out are in none of the lists."""

    code: int
    output: str
    passed: list[str]
    failed: list[str]

    def has_passed(self, test: str) -> bool:
        """Tell whether a test has passed, or a case of it, or a test of a file."""
        return any(re.match(rf"{re.escape(test)}(::|\[|$)", passed) for passed in self.passed)


class Scratch:
    """A copy of a checkout, for one run of pytest at a time."""

    def __init__(self, checkout: Path, folder: Path) -> None:
        self._folder = Path(shutil.copytree(checkout, folder, symlinks=True, ignore=NOT_COPIED))
        # The copies of one folder share build/, where the simulation keeps Pacemaker's answers.
        folder.with_name("build").mkdir(exist_ok=True)
        (folder / "build").symlink_to("../build")

    def run_tests(self, tests: list[str]) -> Run:
        """Run those of the tests that are quick."""
        results = self._folder / "outcomes.json"
        results.write_text("")
        env = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST"))}
        argv = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-p", outcomes.__name__, "-m", QUICK]
        done = subprocess.run(
            [*argv, f"--timeout={TIMEOUT_S}", f"--basetemp={self._folder}.tmp", *tests], cwd=self._folder, text=True,
            env={**env, outcomes.VARIABLE: str(results)}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        lines = [json.loads(line) for line in results.read_text().splitlines()]
        passed, failed = ([test for test, got in lines if got == kind] for kind in (outcomes.PASSED, outcomes.FAILED))
        return Run(done.returncode, done.stdout, passed, failed)

    def run_without(self, guard: Guard) -> Run:
        """Run a guard's tests while it is removed. Raises ValueError if it cannot be removed."""
        path = self._folder / guard.path
        source = path.read_text()
        _replace(path, guard.remove_from(source))
        try:
            return self.run_tests(guard.test_ids)
        finally:
            _replace(path, source)


def _replace(path: Path, source: str) -> None:
    """Write a module and remove its byte code, which Python trusts if the size and the second are the same."""
    path.write_text(source)
    for cached in path.parent.glob(f"__pycache__/{path.stem}.*"):
        cached.unlink()
