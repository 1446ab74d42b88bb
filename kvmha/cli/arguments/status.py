"""The arguments of kvmha status."""

from __future__ import annotations

from kvmha.cli import cluster_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "status",
        description="Show what runs where, and whether the cluster is protected: nodes, quorum and its margin, "
        "fencing and when it was proven, capacity for the guests of a lost node, DRBD, failed and pending operations; "
        "and how long each guest would be away if its node failed now. Exit code 0: all is well; 1: something is not; "
        "2: bad input.",
    )
    cluster_options.add_options(parser)
    parser.add_argument(
        "--pairs", action="store_true", help="check the capacity after the loss of any two nodes, instead of one"
    )
    parser.add_argument("--verbose", action="store_true", help="beside a cause also its symptoms, and what is well")
    parser.add_argument("--watch", action="store_true", help="full screen, updated every few seconds; Ctrl-C ends it")
    parser.add_argument("--json", action="store_true", help="as JSON; with --watch one object per line")
    parser.add_argument(
        "--html",
        metavar="FILE",
        help="as one page for a browser, with the recovery time of each guest, the last outages and drills; - for "
        "standard output; while the cluster does not answer, the page says that",
    )
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.status import run

    return run(args, host)
