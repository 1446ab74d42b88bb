"""The arguments of kvmha survivor."""

from __future__ import annotations

from kvmha.cli import cluster_options
from kvmha.cli.arguments import add_change_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "survivor",
        description="Show which node of a pair should survive when the two lose contact: by the data that only one "
        "has, faults, capacity for the guests, and their priorities; and whether it would. With --apply, fencing that "
        "node gets the delay that makes it survive, if the configured delay does not; Pacemaker restarts that fence "
        "device, and nothing else. Exit code 0: the right node survives; 1: it would not; 2: bad input.",
    )
    cluster_options.add_options(parser)
    parser.add_argument("--apply", action="store_true", help="change the delay if necessary")
    parser.add_argument(
        "--if-coordinator",
        action="store_true",
        help="do nothing unless this node coordinates the cluster (for a timer on both nodes)",
    )
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.survivor import run

    return run(args, host)
