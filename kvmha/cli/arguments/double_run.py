"""The arguments of kvmha double-run."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "double-run",
        description="Observe the QEMU processes of all nodes, without asking the cluster, and send an alert when a "
        "guest executes on two nodes, or a MAC address is in use twice. It only reports. Exit code 0: "
        "nothing was active twice; 1: something was, or a node was never reached; 2: bad input.",
    )
    parser.add_argument("--seconds", metavar="S", help="how long to observe, in seconds (default: until interrupted)")
    parser.add_argument("--json", action="store_true", help="as JSON, one object to a line")
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.double_run import run

    return run(args, host)
