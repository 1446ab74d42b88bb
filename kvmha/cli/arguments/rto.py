"""The arguments of kvmha rto."""

from __future__ import annotations

import argparse

from kvmha.cli import cluster_options
from kvmha.cli.arguments import add_change_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "rto",
        description="Show how long each guest would be away if its node failed now, how long it was away in drills "
        "and real failures (from the nodes' journals), and its limit (recovery_limit in the description). "
        "Exit code 0: every limit is kept; 1: one is not, or that is not known; 2: bad input.",
    )
    cluster_options.add_options(parser)
    parser.add_argument(
        "--alert",
        action="store_true",
        help="send an alert for each limit that would no longer be kept, once for each change that causes it",
    )
    parser.add_argument("--here", action="store_true", help="only the measurements of this node")
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.rto import run

    return run(args, host)
