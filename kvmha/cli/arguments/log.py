"""The arguments of kvmha log."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "log",
        description="Show what kvmha, Pacemaker, corosync and libvirt wrote to the journals of all nodes, in the order "
        "in which it happened, with all times on the clock of this node. Other nodes are read by ssh. Exit code 0: all "
        "nodes were read; 1: one was not, and is named; 2: bad input.",
    )
    parser.add_argument(
        "--guest", metavar="GUEST", help="only lines about this guest, or about another resource of that name"
    )
    parser.add_argument(
        "--since",
        metavar="TIME",
        default="1h",
        help="from when on: 90s, 30m, 1h or 2d ago, or a date such as 2026-12-24 or '2026-12-24 18:30' (default 1h)",
    )
    parser.add_argument("--node", metavar="NODE", action="append", default=[], help="only this node; can be repeated")
    parser.add_argument("--json", action="store_true", help="as JSON, one object per line")
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.log import run

    return run(args, host)
