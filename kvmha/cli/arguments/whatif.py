"""The arguments of kvmha whatif."""

from __future__ import annotations

from kvmha.cli import cluster_options
from kvmha.cluster.whatif.event_table import EVENTS

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    events_help = "; ".join(f"{' '.join((event, *names))}: {meaning}" for event, (names, meaning) in EVENTS.items())
    parser = subparsers.add_parser(
        "whatif",
        description="Predict what a failure or a change does. Pacemaker's own scheduler (crm_simulate) plans on a "
        "changed CIB, and kvmha adds what it does not know: quorum, the time of each step, memory, DRBD, "
        "fencing that was never proven. The cluster is not changed. Exit code 0: everything is recovered; "
        "1: something is not, or the plan would not work; 2: bad input.",
        epilog=f"Events: {events_help}. Several happen at the same time; `then` between two waits until the cluster "
        "is idle.",
    )
    parser.add_argument("events", metavar="EVENT", nargs="+", help="an event and its names, such as: kill n1")
    cluster_options.add_options(parser)
    parser.add_argument("--svg", metavar="FILE", help="also write the timeline as an image")
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.whatif import run

    return run(args, host)
