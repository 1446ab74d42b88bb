"""The arguments of kvmha replay."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "replay",
        description="Make a recorded decision again from its inputs, with the installed version, and compare the "
        "answers. Nothing is changed. Exit code 0: the same answer; 1: another one; 2: bad input.",
    )
    parser.add_argument("id", metavar="ID", help="the decision's id, from kvmha decisions")
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=_show)


def _show(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.monitoring.replay import show

    return show(args, host)
