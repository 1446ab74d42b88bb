"""The arguments of kvmha tasks."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "tasks",
        description="Show who ran which command, on which node, when, and how it ended: the running ones first, and "
        "then the newest. Other nodes are asked by ssh. Exit code 0: all nodes were asked; 1: one was not, and is "
        "named; 2: bad input.",
    )
    parser.add_argument("--guest", metavar="GUEST", help="only the tasks of this guest, even if it was removed")
    parser.add_argument(
        "--limit", metavar="COUNT", type=int, default=30, help="how many finished tasks to list (default 30)"
    )
    parser.add_argument("--here", action="store_true", help="only the tasks of this node")
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.tasks import run

    return run(args, host)
