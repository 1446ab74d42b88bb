"""The arguments of kvmha export."""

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
        "export",
        description="Write what a guest needs to run on KubeVirt: a VirtualMachine from its definition, a "
        "MigrationPolicy from the limits of its resource, and a script that uploads its disks. What KubeVirt has no "
        "field for is printed. Nothing changes in the cluster. Exit code 0: written; 2: bad input, or refused.",
    )
    parser.add_argument("guest", metavar="GUEST")
    parser.add_argument(
        "--kubevirt",
        metavar="DIR",
        required=True,
        help="the folder to write to: new, empty, or with an earlier export that was not changed since",
    )
    add_change_options(parser)
    parser.set_defaults(handler=_export_guest)


def _export_guest(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.export import export_guest

    return export_guest(args, host)
