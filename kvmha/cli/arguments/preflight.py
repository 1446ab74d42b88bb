"""The arguments of kvmha preflight."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "preflight",
        description="Check whether a guest can migrate now: live, only with downtime, or not at all; and predict "
        "how long a live migration takes. Nothing is changed. With --domain-xml a definition is checked without a "
        "cluster. Exit code 0: live, to at least one target; 1: not live.",
    )
    parser.add_argument("guest", metavar="GUEST", nargs="?", help="a resource of ocf:kvmha:VirtualDomain")
    add_target(parser, "check this target only (default: all other nodes)")
    parser.add_argument("--domain-xml", metavar="FILE", help="check this definition instead of a guest of the cluster")
    parser.add_argument("--measure-path", action="store_true", help="send 32 MiB to measure the path")
    parser.add_argument("--no-probe", action="store_true", help="do not measure how fast the guest writes")
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(handler=_run)


def add_target(parser: argparse.ArgumentParser, text: str) -> None:
    """Let a target be named after the guest, or with --to."""
    parser.add_argument("node", metavar="NODE", nargs="?", help=text)
    parser.add_argument("--to", metavar="NODE", help="the same")


def _run(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.preflight import handler

    return handler(args, host)
