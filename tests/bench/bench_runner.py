"""What the benches that bring up a lab share: their options, how they end, and what they say meanwhile."""

from __future__ import annotations

import signal
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING

from kvmha.cli.lab_progress import progress_printer
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.lab.lab import Lab, load_plan
from kvmha.lab.plan import make_plan
from tests.lab.node_logs import collect_logs

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterator

    Say = Callable[[str], None]


def add_lab_options(parser: argparse.ArgumentParser) -> None:
    """Add the options about the lab and about what is printed."""
    parser.add_argument("--suite", default="bookworm", help="Debian release of the nodes: bookworm, trixie or forky")
    parser.add_argument("--name", default="bench", help="name of the lab (default: bench); one that is up is used")
    parser.add_argument("--keep", action="store_true", help="leave every lab up")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")


def run(bench: Callable[[argparse.Namespace, Host], int], args: argparse.Namespace) -> int:
    """Return the exit code of a bench: its own, 2 if it could not be run, 130 if somebody ended it."""
    # Whoever ends it has the lab removed as well.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        return bench(args, Host())
    except (UserError, CommandError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130


@contextmanager
def bench_lab(args: argparse.Namespace, host: Host, *, nodes: int) -> Iterator[Lab]:
    """Bring up the lab of a bench, and remove it afterwards unless it is to be kept; a failure leaves its logs."""
    lab = Lab(host, make_plan(args.name, nodes=nodes, suite=args.suite))
    was_there = load_plan(host, args.name) is not None
    is_over = False
    try:
        with progress_printer(quiet=args.json) as progress:
            lab.up(progress)
        yield lab
        is_over = True
    except BaseException:
        collect_logs(lab, "build/bench")
        raise
    finally:
        # A lab that was there before, and that this run could do nothing with, is its owner's to remove.
        if not args.keep and (is_over or not was_there):
            lab.down()


def make_progress_printer(host: Host, *, is_silent: bool) -> Say:
    """Return what prints a line with the seconds since now before it, or nothing at all."""
    begun = host.now()

    def say(text: str) -> None:
        if not is_silent:
            print(f"{host.now() - begun:5.0f} s  {text}", flush=True)

    return say
