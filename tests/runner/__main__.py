"""Runs the stages of ./dev test, after ./dev has installed what they need, and records the result in build/."""

from __future__ import annotations

import argparse
import re
import signal
import sys
import time
from pathlib import Path

from tests.runner import changes, parts, plans
from tests.runner.seconds import MEASURED, format_measured
from tests.runner.stages import Result, Run, Stage, format_summary

CHECKOUT = Path(__file__).resolve().parents[2]


def choose_plan(options):
    """Return the name of a run and its plan. Raises ValueError for a wrong part or revision."""
    files = plans.list_test_files(CHECKOUT)
    if options.all:
        part = re.fullmatch(r"(\d+)/(\d+)", options.part or "1/1")
        if not part or not 1 <= int(part[1]) <= int(part[2]):
            raise ValueError(f"no such part: {options.part} (N/M, such as 2/8)")
        chosen = parts.split(parts.weigh_all(CHECKOUT), int(part[2]))[int(part[1]) - 1]
        return f"all-{part[1]}-of-{part[2]}", plans.plan_all(chosen)
    if options.part:
        raise ValueError("--part needs --all")
    if options.changed:
        touched = changes.select_files(changes.list_changes(CHECKOUT, options.changed), files)
        return "changed", plans.plan_changed(files, touched)
    return "default", plans.plan_default(files)


def name_commit():
    """Return the commit that is tested; with +changes if the files differ from it."""
    try:
        is_changed = bool(changes.run_git(CHECKOUT, "status", "--porcelain"))
        return changes.run_git(CHECKOUT, "rev-parse", "--short=12", "HEAD") + "+changes" * is_changed
    except (ValueError, OSError):
        return "no-commit"


def main():
    parser = argparse.ArgumentParser(prog="./dev test", description=__doc__, allow_abbrev=False)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--all", action="store_true")
    which.add_argument("--changed", nargs="?", const="HEAD", metavar="REV")
    parser.add_argument("--part", metavar="N/M")
    parser.add_argument("--list", action="store_true", help="print the stages and their files, and run nothing")
    parser.add_argument("--begun", type=float, default=time.time(), help=argparse.SUPPRESS)
    options = parser.parse_args()
    try:
        name, plan = choose_plan(options)
    except ValueError as error:
        parser.error(str(error))
    if options.list:
        for stage in (stage for step in plan for queue in step for stage in queue):
            print(stage.name, *(word for word in stage.argv if word.startswith("tests/")), sep="\n    ")
        return 0

    commit, logs = name_commit(), CHECKOUT / "build/tests" / name
    logs.mkdir(parents=True, exist_ok=True)
    run = Run(CHECKOUT, logs)
    run.results.append(Result(Stage("installation", ()), 0, time.time() - options.begun))
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, run.interrupt)
    for step in plan:
        run.run_side_by_side(step)

    seconds, has_passed = time.time() - options.begun, all(result.has_passed for result in run.results)
    verdict = "interrupted" if run.is_interrupted else "passed" if has_passed else "failed"
    line = f"{commit} {name} {verdict} in {seconds / 60:.1f} min"
    with (CHECKOUT / "build/tests/results.txt").open("a") as file:
        print(time.strftime("%Y-%m-%dT%H:%MZ", time.gmtime()), line, file=file)
    if options.all and not run.is_interrupted:
        with MEASURED.open("a") as file:
            file.write(format_measured(result.output for result in run.results))
    print(f"\ndev: {line} (build/tests/results.txt)\n{format_summary(run.results, seconds)}")
    return {"passed": 0, "failed": 1, "interrupted": 130}[verdict]


if __name__ == "__main__":
    sys.exit(main())
