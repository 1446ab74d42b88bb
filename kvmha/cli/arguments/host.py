"""The arguments of kvmha host."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverb to the command line."""
    parser = subparsers.add_parser("host", description="Check whether a host is fit to run the cluster's guests.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    check = verbs.add_parser(
        "check",
        help="check this host, and compare it with others",
        description="Check this host: whether the time-outs of its storage fit those of the cluster, whether all "
        "nodes reach the same storage and each other, and whether memory, disks and processor are fit for guests. "
        "Each finding has this host's numbers and its remedy; the worst come first. "
        "Nothing is changed. Exit code 0: no finding of the severity error; 1: at least one; 2: bad input.",
    )
    check.add_argument(
        "--via",
        metavar="NODES",
        default="",
        help="also check these nodes, and compare them with this one: names separated by commas; they are reached by "
        "ssh as root",
    )
    check.add_argument(
        "--facts",
        metavar="FILE",
        action="append",
        default=[],
        help="the output of `kvmha cluster facts --host` on another node; once for each node",
    )
    check.add_argument(
        "--measure",
        action="store_true",
        help="also measure how fast the file systems with guests' disks write, with a file of its own: 30 s for each, "
        "on each node",
    )
    check.add_argument("--rules", action="store_true", help="list all rules, and check nothing")
    check.add_argument("--json", action="store_true", help="as JSON")
    check.set_defaults(handler=_check_host)


def _check_host(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.host_check import check_host

    return check_host(args, host)
