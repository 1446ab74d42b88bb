"""./dev bench agents: the shell agents and ours, what they cost and do, side by side: guests, addresses, DRBD.

It brings up a lab with a real cluster, measures everything in that one run, prints it, and removes the lab. It ends
with 0 if ours did what was wanted in every case; times, and the shell agent's results, gate nothing.
"""

from __future__ import annotations

import argparse
import json
import sys
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import Record, plain
from tests.bench import (
    address_cases,
    address_speed,
    address_takeover,
    bench_runner,
    cases,
    replica_cases,
    replica_promotion,
    replicas,
    tables,
)
from tests.bench.bench_guests import BenchGuests
from tests.bench.calls import ADDRESS_SIDES
from tests.bench.cases import Outcome
from tests.bench.replicas import Replicas
from tests.bench.speed import Measurement, Speed, aims

if TYPE_CHECKING:
    from tests.bench.address_takeover import Takeover
    from tests.bench.bench_runner import Say

SPEED = "speed"
ADDRESS = "address"
TAKEOVER = "takeover"
REPLICA = "replica"
PROMOTION = "promotion"
SETUPS = {f"{PROMOTION}-{way.key}": way for way in replica_promotion.WAYS}
PARTS = (
    f"{SPEED} (guests), {ADDRESS} (cost and all cases of addresses), {TAKEOVER} (what clients miss of them), "
    f"{REPLICA} (cost and all cases of DRBD, on kernels of its own), {PROMOTION} (of its replicas, after power cuts; "
    f"one setup of three: {', '.join(SETUPS)})"
)
NODES = 2
MOST_TAKEOVERS = 10
"""Times that an address moves with each agent and family: one takes about six seconds."""


class Addresses(Record):
    """What was found of the agents for addresses."""

    speed: Speed | None
    takeovers: tuple[Takeover, ...]
    cases: tuple[Outcome, ...]


class Result(Record):
    """All that one run has found."""

    suite: str
    software: tuple[str, ...] = ()
    speed: Speed | None = None
    cases: tuple[Outcome, ...] = ()
    addresses: Addresses = Addresses(speed=None, takeovers=(), cases=())
    replicas: Replicas = Replicas()

    @property
    def is_good(self) -> bool:
        """Tell whether ours was right in every case that was run."""
        return all(outcome.ours.is_right for outcome in (*self.cases, *self.addresses.cases, *self.replicas.cases))


def main(words: list[str]) -> int:
    """Run it and return the exit code: 0 if ours was right in every case, 2 if it could not be run."""
    return bench_runner.run(_run, _parser().parse_args(words))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="./dev bench agents", description=__doc__)
    parser.add_argument("--runs", type=int, default=20, help="rounds of the quick actions (default: 20)")
    parser.add_argument("--only", nargs="+", metavar="PART", help=f"{PARTS}, or numbers of cases such as 1 2 15")
    bench_runner.add_lab_options(parser)
    return parser


def _run(args: argparse.Namespace, host: Host) -> int:
    parts = (SPEED, ADDRESS, TAKEOVER, REPLICA, PROMOTION, *SETUPS)
    known = {*parts, *replica_cases.NUMBERS}
    known |= {str(case.number) for case in (*cases.CASES, *address_cases.CASES)}
    if set(args.only or ()) - known or args.runs < 1:
        numbers = ", ".join(sorted(known - set(parts), key=int))
        raise UserError(f"--only knows {', '.join(parts)} and {numbers}; --runs is at least 1")
    say = bench_runner.make_progress_printer(host, is_silent=args.json)
    only = set(args.only or ())
    # Its nodes and those of the cluster at one time would be too much for a small machine.
    found = Replicas()
    on_replicas = {REPLICA, PROMOTION, *SETUPS, *replica_cases.NUMBERS}
    if not only or only & on_replicas:
        ways = tuple(way for part, way in SETUPS.items() if not only or only & {PROMOTION, part})
        found = replicas.measure(
            host, args.runs, say, suite=args.suite, name=f"{args.name}-drbd",
            has_cost=not only or REPLICA in only, ways=ways,
            numbers=only & set(replica_cases.NUMBERS), keep=args.keep,
        )  # fmt: skip
    is_all = bool(only) and only <= on_replicas
    result = Result(suite=args.suite) if is_all else _in_cluster(args, host, say)
    result = result.replace(replicas=found)
    if args.json:
        print(json.dumps({**plain(result), "is_good": result.is_good}, indent=2))
    else:
        tables.show(result)
    return 0 if result.is_good else 1


def _in_cluster(args: argparse.Namespace, host: Host, say: Say) -> Result:
    """Measure in a lab of its own what needs a cluster, and guests and addresses in it."""
    with bench_runner.bench_lab(args, host, nodes=NODES) as lab:
        say(f"the lab {args.name} is up")
        result = _measure(args, BenchGuests(host, lab), say)
        say("done")
    return result


def _measure(args: argparse.Namespace, stage: BenchGuests, say: Say) -> Result:
    stage.set_up()
    speed = None
    if not args.only or SPEED in args.only:
        speed = Measurement(stage, args.runs, say).run()
    wanted = [case for case in cases.CASES if not args.only or str(case.number) in args.only]
    return Result(
        suite=args.suite,
        software=stage.software(),
        speed=speed,
        cases=tuple(cases.try_all(stage, wanted, say)),
        addresses=_measure_addresses(args, stage, say),
    )


def _measure_addresses(args: argparse.Namespace, stage: BenchGuests, say: Say) -> Addresses:
    only = set(args.only or (ADDRESS, TAKEOVER))
    speed = None
    if ADDRESS in only:
        rows = address_speed.measure(stage, args.runs, say)
        limits = {"yardsticks": address_speed.MOST_YARDSTICKS, "least_gain": address_speed.LEAST_GAIN}
        speed = Speed(rows=rows, aims=aims(rows, sides=ADDRESS_SIDES, **limits))
    wanted = [case for case in address_cases.CASES if ADDRESS in only or str(case.number) in only]
    runs = min(args.runs, MOST_TAKEOVERS)
    node = stage.nodes[0]
    return Addresses(
        speed=speed,
        cases=tuple(address_cases.try_all(stage.lab, node, wanted, say)),
        takeovers=address_takeover.measure(stage.lab, node, runs=runs, say=say) if TAKEOVER in only else (),
    )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
