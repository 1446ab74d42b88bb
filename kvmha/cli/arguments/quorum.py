"""The arguments of kvmha quorum."""

from __future__ import annotations

from kvmha.tools.corosync import corosync_conf

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "quorum",
        description="Show which partition of a cluster has quorum and may fence, and what the loss of another node "
        "does: for the running cluster as it is, or for the partitions given. Exit code 0: a partition "
        "has quorum; 1: none has, or corosync does not start with this file; 2: bad input.",
    )
    parser.add_argument("--corosync-conf", metavar="FILE", help=f"the configuration (default: {corosync_conf.PATH})")
    parser.add_argument(
        "--partition",
        metavar="NODE,NODE",
        action="append",
        default=[],
        help="the nodes of one partition; once for each partition; nodes in none of them are down (default: the nodes "
        "that are online; with --corosync-conf all)",
    )
    parser.add_argument(
        "--qdevice-alive",
        choices=("yes", "no"),
        help="whether the quorum device votes (default: as it does now; with --corosync-conf yes)",
    )
    parser.add_argument("--cold", action="store_true", help="the nodes have just booted, in these partitions")
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.quorum import run

    return run(args, host)
