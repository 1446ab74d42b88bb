"""The arguments of kvmha drain."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, add_override

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "drain",
        description="Plan which guest of a node goes where, in which order and how long it takes; move them through "
        "the cluster; put the node into standby; and end when nothing runs there any more. Refused if no node can "
        "take a guest, or no UpToDate replica of a DRBD resource would remain. Ctrl-C aborts the migrations under "
        "way, and the node stays in use. Exit code 0: the node is empty; 1: it is not; 2: bad input, or refused.",
    )
    parser.add_argument("node", metavar="NODE")
    parser.add_argument("--cold", action="store_true", help="shut down guests that cannot migrate live")
    parser.add_argument("--cut-power", action="store_true", help="cut the power of guests instead of a shutdown")
    add_override(parser, "drain the node although that is refused; guests that no node can take are stopped")
    parser.add_argument("--no-probe", action="store_true", help="do not measure how fast each guest writes")
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.drain import handler

    return handler(args, host)
