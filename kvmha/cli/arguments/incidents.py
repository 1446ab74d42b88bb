"""The arguments of kvmha incidents."""

from __future__ import annotations

import argparse

from kvmha.cli.arguments import add_change_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.host import Host

DEFAULT_LIMIT = 20


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "incidents",
        description="List the reports of incidents, the newest first, or show one. Two minutes after a node was "
        "fenced, a resource has failed or a migration was given up, the coordinator of the cluster writes a report, "
        "sends it as an alert, and gives it to all nodes: what happened when, who was away for how long, what would "
        "have made it shorter, and what was not safe. Exit code 0: done; 2: bad input.",
    )
    parser.add_argument("id", metavar="ID", nargs="?", help="show this report; the beginning of its name is enough")
    parser.add_argument(
        "--limit", metavar="N", type=int, default=DEFAULT_LIMIT, help=f"how many to list at most ({DEFAULT_LIMIT})"
    )
    add_change_options(parser)
    parser.add_argument("--html", action="store_true", help="print the report as a page for a browser")
    parser.add_argument(
        "--write",
        action="store_true",
        help="write and send the reports that are due, if this node is the coordinator (kvmha-incidents.service does)",
    )
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.incidents import run

    return run(args, host)
