"""The arguments of kvmha balance."""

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
        "balance",
        description="Migrate guests live to the nodes that they prefer. If no guest moves for that reason, and the "
        "guests of a node wait for processors, measure that for 15 minutes, and then migrate one of them. No guest is "
        "moved twice in a day, or back and forth. Exit code 0: all migrations arrived, or none was needed; 1: one "
        "failed; 2: refused, as in maintenance, during an update or a drill, and without quorum.",
    )
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.balance import handler

    return handler(args, host)
