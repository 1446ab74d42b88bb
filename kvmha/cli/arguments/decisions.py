"""The arguments of kvmha decisions."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host

DEFAULT_LIMIT = 50


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "decisions",
        description="List the recorded decisions of this node's commands and agents, the newest first: refused starts, "
        "admissions, answers of whatif and quorum, the survivor of a pair. kvmha replay ID makes one of them again.",
    )
    parser.add_argument("id", metavar="ID", nargs="?", help="show this decision with its inputs and alternatives")
    parser.add_argument("--guest", metavar="GUEST", help="only decisions about this guest")
    parser.add_argument(
        "--limit",
        metavar="N",
        type=int,
        default=DEFAULT_LIMIT,
        help=f"how many to list at most (default: {DEFAULT_LIMIT})",
    )
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=_show)


def _show(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.decisions import show

    return show(args, host)
