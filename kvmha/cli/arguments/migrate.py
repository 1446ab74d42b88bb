"""The arguments of kvmha migrate."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, add_override
from kvmha.cli.arguments.preflight import add_target

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "migrate",
        description="Check whether a guest can migrate, predict what it takes, and have Pacemaker move it by a "
        "constraint that is removed afterwards. Ctrl-C aborts the migration, and the guest stays where it is. Exit "
        "code 0: the guest arrived and is well; 1: it did not; 2: bad input, or a migration that would fail.",
    )
    parser.add_argument("guest", metavar="GUEST", help="a resource of ocf:kvmha:VirtualDomain")
    add_target(parser, "the target (default: the node with most free memory)")
    parser.add_argument("--cold", action="store_true", help="shut the guest down and start it on the target")
    parser.add_argument(
        "--copy-disks",
        action="store_true",
        help="like --cold, and copy the disks that are files of its node to the target",
    )
    parser.add_argument("--cut-power", action="store_true", help="with either: cut its power, without a shutdown")
    parser.add_argument("--report", metavar="FILE", help="with --copy-disks: write a page of HTML with the checksums")
    parser.add_argument(
        "--measure-disks",
        action="store_true",
        help="with --copy-disks: measure how fast their folders write, before and after: 30 s each, by fio",
    )
    add_override(
        parser, "migrate even if a guest would not fit after the loss of a host, or this one would be moved back"
    )
    parser.add_argument("--measure-path", action="store_true", help="send 32 MiB to measure the path")
    parser.add_argument(
        "--no-probe", action="store_true", help="measure neither how fast the guest writes nor its performance"
    )
    add_change_options(parser)
    parser.set_defaults(handler=_run)


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.migrate import handler

    return handler(args, host)
