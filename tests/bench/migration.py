"""./dev bench migration: moves of guests that write to their memory, by the shell agent and by ours, by turns.

In one lab with a real cluster, each way with a guest of its own, all alike: idle, and writing half of what the path
carries, as much, and twice as much. An idle guest of ours is also moved by virsh migrate --live alone. Three moves of
each take 20 to 30 minutes; --runs 10 is the whole of it. Each move is printed as it ends, and whatever ends the bench
early, it prints the table of what was seen by then. It ends with 0 if no move of ours ended in a restart and nothing
ever ran twice; times gate nothing, and the aims are printed beside what was measured.
"""

from __future__ import annotations

import argparse
import json
import sys
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.lab.plan import SIZES, LabError
from kvmha.record import plain
from tests.bench import bench_runner, migration_plot, migration_tables
from tests.bench.migration_runs import RATES, RESTARTED, SHELL, WAYS, Migrator, Run

if TYPE_CHECKING:
    from tests.bench.bench_runner import Say

PATIENCE = 3
"""Moves in turn that could not be made, after which no other is tried."""


def main(words: list[str]) -> int:
    """Run it and return the exit code: 2 if it could not be run."""
    return bench_runner.run(_run, _parser().parse_args(words))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="./dev bench migration", description=__doc__)
    parser.add_argument("--nodes", type=int, default=2, choices=SIZES, help="nodes of the lab (default: 2)")
    parser.add_argument("--runs", type=int, default=3, help="moves by each way at each rate (default: 3)")
    parser.add_argument("--rates", nargs="+", choices=tuple(RATES), default=list(RATES), help="some of the rates")
    parser.add_argument("--only", nargs="+", choices=[way.key for way in WAYS], help="some of the ways")
    parser.add_argument("--plot", default="build/bench/migration.svg", metavar="FILE", help="where the picture goes")
    bench_runner.add_lab_options(parser)
    return parser


def _run(args: argparse.Namespace, host: Host) -> int:
    if args.runs < 1:
        raise UserError(f"--runs: at least 1 move is needed, not {args.runs}")
    say = bench_runner.make_progress_printer(host, is_silent=args.json)
    runs: list[Run] = []
    is_whole = True
    with bench_runner.bench_lab(args, host, nodes=args.nodes) as lab:
        try:
            _measure(args, Migrator(host, lab), runs, say)
        except (KeyboardInterrupt, LabError) as error:
            # What was seen by then is worth a table.
            print(f"bench: ended after {len(runs)} moves{f': {error}' if str(error) else ''}", file=sys.stderr)
            is_whole = isinstance(error, KeyboardInterrupt)
            if not runs:
                raise
    found = tuple(runs)
    host.write(args.plot, migration_plot.svg(migration_tables.curves(found)))
    is_good = not any(run.ran_twice or (run.outcome == RESTARTED and run.way != SHELL.key) for run in found)
    if args.json:
        table = migration_tables.rows(found)
        summary = {"rows": plain(table), "aims": plain(migration_tables.aims(table)), "is_good": is_good}
        print(json.dumps({"runs": plain(found), **summary}, indent=2))
    else:
        migration_tables.show(found)
        print(f"the same curves as a picture: {args.plot}")
    if not is_whole:
        return 2
    return 0 if is_good else 1


def _measure(args: argparse.Namespace, mover: Migrator, runs: list[Run], say: Say) -> None:
    say("giving each way a guest of its own")
    mover.prepare()
    missed = 0
    ways = [way for way in WAYS if not args.only or way.key in args.only]
    for turn in range(args.runs):
        # By turns, so that whatever else the machine does meets all of them alike; and each second one the other way
        # round, since virsh and we move the same guest, and the first of them has what its QEMU has gone through.
        for rate in args.rates:
            for way in (each for each in ways[:: -1 if turn % 2 else 1] if rate in each.rates):
                try:
                    run = mover.move(way, rate)
                except LabError as error:
                    # On a busy machine a guest may be deaf for a while; the next one is tried all the same.
                    missed += 1
                    say(f"{turn + 1} of {args.runs}, {rate}, {way.name}: not seen, as {error}")
                    if missed == PATIENCE:
                        raise
                    continue
                missed = 0
                runs.append(run)
                say(f"{turn + 1} of {args.runs}, {rate}, {way.name}: {migration_tables.said(run)}")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
