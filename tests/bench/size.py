"""./dev bench size: a pair with many tiny guests, under kvmha's agents and the shell agents, on the same templates.

With --drbd the nodes have their own kernels, each guest has two disks in pools, and only kvmha's agents run.
"""

from __future__ import annotations

import argparse
import json
import sys

from rich.console import Console
from rich.table import Table

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import plain
from tests.bench import bench_runner, size_pairs
from tests.bench.failover_setups import OURS, TEMPLATES
from tests.bench.size_measures import Measured, Measurer
from tests.bench.speed import Aim, median
from tests.bench.tables import WIDTH, aim_lines

ROWS = {
    "from the fencing to the first guest, s": lambda each: median([cut.first_s for cut in each.cuts]),
    "to the most important guest, s": lambda each: median([cut.important_s for cut in each.cuts]),
    "to the last guest, s": lambda each: each.last_s,
    "a failover's processes and threads": lambda each: median([cut.use.tasks for cut in each.cuts]),
    "a failover's writes to the CIB": lambda each: median([cut.use.writes for cut in each.cuts]),
    "a drain, s": lambda each: each.drain.seconds,
    "a drain's processes and threads": lambda each: each.drain.tasks,
    "a drain's writes to the CIB": lambda each: each.drain.writes,
    "processor time of kvmha status or pcs status, s": lambda each: each.status_s,
    "an idle node's share of a processor, %": lambda each: each.idle_percent,
    "its processes and threads in a minute": lambda each: 60 * each.idle.tasks / each.idle.seconds,
    "its writes to the CIB": lambda each: each.idle.writes,
}

PREDICTION_ERROR = 0.2


def main(words: list[str]) -> int:
    """Run it and return the exit code: 2 if it could not be run."""
    parser = argparse.ArgumentParser(prog="./dev bench size", description=__doc__)
    parser.add_argument("--drbd", action="store_true", help="on DRBD, in User Mode Linux")
    parser.add_argument("--guests", type=int, help="an even number (default: 30, and 4 on DRBD)")
    parser.add_argument("--runs", type=int, default=3, help="power cuts under each kind of agent (default: 3)")
    parser.add_argument("--idle", type=int, default=3600, help="seconds of an idle node to measure (default: 3600)")
    bench_runner.add_lab_options(parser)
    return bench_runner.run(_run, parser.parse_args(words))


def _run(args: argparse.Namespace, host: Host) -> int:
    count = args.guests or (4 if args.drbd else 30)
    if count % 2 or min(count, args.runs, args.idle) < 1:
        raise UserError("--guests is an even number, and --runs and --idle are at least 1")
    say = bench_runner.make_progress_printer(host, is_silent=args.json)
    results, aims = (_measure_on_drbd if args.drbd else _measure_beside_shell_agents)(args, host, count, say)
    aims += _judge_predictions(results[OURS.name])
    if args.json:
        print(json.dumps({"results": plain(results), "aims": plain(aims)}, indent=2))
        return 0
    table = Table(f"{count} guests", *results)
    for title, read in ROWS.items():
        table.add_row(
            title, *(f"{read(each):.3g}" if read(each) < 100 else f"{read(each):.0f}" for each in results.values())
        )
    Console(width=None if sys.stdout.isatty() else WIDTH).print(table, *aim_lines(aims), sep="\n")
    return 0


def _measure_beside_shell_agents(args, host, count, say):
    with bench_runner.bench_lab(args, host, nodes=2) as lab:
        pair = size_pairs.PairInFiles(lab, count)
        results = {}
        for setup in (OURS, TEMPLATES):
            say(setup.name)
            pair.take_up(setup)
            results[setup.name] = Measurer(pair, say, is_ours=setup is OURS).measure(args.runs, args.idle)
        alone_s = median([pair.start_by_libvirt() for _ in range(args.runs)])
    ours, shell = results.values()
    return results, (
        _at_most("from the fencing to the last guest, against the shell agents", 0.5, ours.last_s / shell.last_s),
        _at_most(f"the same against libvirt alone, which took {alone_s:.1f} s", 1.5, ours.last_s / alone_s),
        _at_most("an idle node, against the shell agents", 0.1, ours.idle_percent / shell.idle_percent),
        _at_most("kvmha status, against pcs status", 0.5, ours.status_s / shell.status_s),
    )


def _measure_on_drbd(args, host, count, say):
    with size_pairs.on_drbd(args, host, count, say) as pair:
        pauses_s, bare_s = pair.clone()
        say(f"a clone: paused for {pauses_s} s; the bare snapshots took {bare_s:.1f} s")
        ours = Measurer(pair, say, is_ours=True).measure(args.runs, args.idle)
    return {OURS.name: ours}, (
        _at_most("pauses of a guest for its clone", 1, len(pauses_s)),
        _at_most(f"their length, against the bare snapshots, which took {bare_s:.1f} s", 1.5, sum(pauses_s) / bare_s),
    )


def _judge_predictions(ours: Measured) -> tuple[Aim, ...]:
    first = max((cut.errors[0] for cut in ours.cuts), key=abs)
    last = max((cut.errors[-1] for cut in ours.cuts), key=abs)
    return (
        _at_most(f"largest error of the first guest's prediction ({first:+.0%})", PREDICTION_ERROR, abs(first)),
        _at_most(f"largest error of the last guest's prediction ({last:+.0%})", PREDICTION_ERROR, abs(last)),
    )


def _at_most(what: str, aim: float, measured: float) -> Aim:
    return Aim(what=f"{what}, at most", aim=aim, measured=measured, is_reached=measured <= aim)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
