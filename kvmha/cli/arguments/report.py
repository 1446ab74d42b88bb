"""The arguments of kvmha report."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "report",
        description="Show for a period each guest's availability, its outages with their causes, and the backups, "
        "comparisons of replicas and drills. A planned stop is no outage, and a time without records is named as "
        "such. Other nodes are read by ssh. Exit code 0: done; 1: a node did not answer, or a recipient was not "
        "reached; 2: bad input.",
    )
    parser.add_argument(
        "--since",
        metavar="TIME",
        help="from when on: 12h or 30d ago, or a date such as 2026-12-01 or '2026-12-24 18:30' (a day before --until)",
    )
    parser.add_argument("--until", metavar="TIME", help="until when; a date without a time includes that day (now)")
    parser.add_argument("--guest", metavar="GUEST", action="append", default=[], help="only this one; can be repeated")
    parser.add_argument("--html", metavar="FILE", help="as one page for a browser; - for standard output")
    parser.add_argument("--send", action="store_true", help="send it to the alerts' mail addresses and webhooks")
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.report import run

    return run(args, host)
