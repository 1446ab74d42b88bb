"""The arguments of kvmha adopt."""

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
        "adopt",
        description="Replace the agents ocf:heartbeat:VirtualDomain, ocf:heartbeat:IPaddr2 and ocf:linbit:drbd by "
        "those of kvmha, or the reverse, without stopping anything. The resources are put into "
        "maintenance, the agents are replaced and probe, it is verified that everything runs where it did "
        "and every guest has the same process, and the maintenance ends. An interrupted run continues "
        "when it is started again. Run it as root on a node.",
    )
    parser.add_argument("resources", metavar="RESOURCE", nargs="*", help="the id of a primitive resource")
    parser.add_argument("--all", action="store_true", help="all resources of these agents")
    parser.add_argument("--back", action="store_true", help="the reverse: from kvmha's agents to the shell agents")
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.adopt import handler

    return handler(args, host)
