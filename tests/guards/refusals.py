"""List the refusals of the product that no test enters, by coverage.py. Other arguments go to pytest.

A refusal is a statement that raises an error, or that gives a reason in a function which is named for errors, refusals,
objections or obstacles. Lines are measured: a refusal within a conditional expression counts with its line.
"""

from __future__ import annotations

import argparse
import ast
import os
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import coverage

from tests.guards.catalogue import CHECKOUT
from tests.guards.scratch import QUICK

DATA = Path("build/refusals")

SETTINGS = """\
[run]
source = {checkout}/kvmha
data_file = {folder}/.coverage
concurrency = thread,greenlet
patch = subprocess
disable_warnings = no-data-collected,no-sysmon
"""

NO_REFUSALS = {"AssertionError", "AttributeError", "KeyboardInterrupt", "NotImplementedError", "TypeError"}

GIVES_REASONS = re.compile(r"(^|_)(error|refusal|objection|obstacle)s?$|^why_")


@dataclass(frozen=True)
class Refusal:
    """A statement of the product; ``path`` is from the top of the checkout."""

    path: Path
    function: str
    statement: ast.stmt

    def format(self) -> str:
        return f"{self.path}:{self.statement.lineno}: {self.function}: {ast.unparse(self.statement):.120}"


def main(argv: list[str]) -> int:
    """Print the list. Return 1 if tests have failed, as it may then be too long."""
    parser = argparse.ArgumentParser(prog="./dev refusals", description=__doc__, allow_abbrev=False)
    parser.add_argument("--data", nargs="+", type=Path, metavar="FILE", help="run no test, and read these data files")
    parser.add_argument("--checkout", type=Path, default=CHECKOUT, metavar="FOLDER", help="the one that is measured")
    options, for_pytest = parser.parse_known_args(argv)
    checkout = options.checkout.resolve()
    if options.data and for_pytest:
        parser.error(f"--data runs no test, so it takes no {for_pytest[0]}")
    code = 0 if options.data else run_tests(checkout, for_pytest)
    try:
        entered = read_entered(checkout, options.data or sorted((checkout / DATA).glob(".coverage*")))
    except (OSError, ValueError, coverage.CoverageException) as error:
        parser.error(str(error))
    refusals = list(find_refusals(checkout))
    missed = [refusal for refusal in refusals if refusal.statement.lineno not in entered[refusal.path]]
    for refusal in missed:
        print(refusal.format())
    print(f"no test enters {len(missed)} of {len(refusals)} refusals")
    if code:
        print(f"pytest has ended with {code}, so the list may be too long", file=sys.stderr)
    return 1 if code else 0


def run_tests(checkout: Path, arguments: list[str]) -> int:
    """Measure the tests that need no root, with the processes that they start, and return pytest's exit code."""
    folder = checkout / DATA
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    settings = folder / "settings.ini"
    settings.write_text(SETTINGS.format(checkout=checkout, folder=folder))
    # Before 7.13, coverage reaches into other processes only if it may write to Python's own folders.
    (folder / "sitecustomize.py").write_text("import coverage\ncoverage.process_startup()\n")
    env = {**os.environ, "PYTHONPATH": str(folder)}
    measure = [sys.executable, "-m", "coverage", "run", f"--rcfile={settings}"]
    return subprocess.run([*measure, "-m", "pytest", "-q", "-m", QUICK, *arguments], cwd=checkout, env=env).returncode


def read_entered(checkout: Path, files: list[Path]) -> defaultdict[Path, set[int]]:
    """Return the lines of the product that have run. Raises ValueError if the data are not of this source."""
    entered: defaultdict[Path, set[int]] = defaultdict(set)
    for file in files:
        written_at = file.stat().st_mtime
        data = coverage.CoverageData(str(file))
        data.read()
        for path in map(Path, data.measured_files()):
            if not path.is_relative_to(checkout / "kvmha"):
                continue
            if path.stat().st_mtime > written_at:
                raise ValueError(f"{path}: has changed since it was measured (run the tests again)")
            entered[path.relative_to(checkout)].update(data.lines(str(path)) or ())
    if not any(entered.values()):
        raise ValueError(f"the data have no line of {checkout}/kvmha (--checkout names another checkout)")
    return entered


def find_refusals(checkout: Path) -> Iterator[Refusal]:
    """Yield the refusals of all modules but the lab's, in the order of their files and lines."""
    for file in sorted((checkout / "kvmha").rglob("*.py")):
        path = file.relative_to(checkout)
        if not path.is_relative_to("kvmha/lab"):
            yield from _find_below(ast.parse(file.read_text()), path, "<module>")


def _find_below(parent: ast.AST, path: Path, function: str) -> Iterator[Refusal]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.FunctionDef):
            yield from _find_below(node, path, node.name)
        elif isinstance(node, ast.stmt) and _is_refusal(node, function):
            yield Refusal(path, function, node)
        elif not isinstance(node, ast.expr):
            yield from _find_below(node, path, function)


def _is_refusal(statement: ast.stmt, function: str) -> bool:
    if isinstance(statement, ast.Raise):
        return statement.exc is not None and ast.unparse(statement.exc).partition("(")[0] not in NO_REFUSALS
    if not GIVES_REASONS.search(function):
        return False
    if isinstance(statement, ast.Return):
        return statement.value is not None and ast.unparse(statement.value) not in ("None", "''", "()", "[]")
    is_simple = isinstance(statement, (ast.Expr, ast.AugAssign))
    return is_simple and bool(re.match(r"\(?yield |\w+\.(append|extend)\(|\w+ \+= ", ast.unparse(statement)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
