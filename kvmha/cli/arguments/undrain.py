"""The arguments of kvmha undrain."""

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
        "undrain",
        description="End the standby of a node, and wait until the cluster is idle. Guests come back only if the "
        "configuration says so.",
    )
    parser.add_argument("node", metavar="NODE")
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.undrain import handler

    return handler(args, host)
