"""kvmha install-agents: link pip's copy of the agents, DRBD's handlers and systemd's units to where they run."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from kvmha.cli.arguments import add_change_options
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.remedy import about, advise

if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Describe the verb to argparse."""
    parser = subparsers.add_parser(
        "install-agents",
        description="After pip install: link the agents and their library into OCF's tree, the programs that DRBD and "
        "Pacemaker's alerts call into /usr/lib/kvmha, and the services and timers into systemd's folder; start the "
        "timers that the packages enable too; copy libvirt's hook, and reload libvirt. In a checkout: no services and "
        "timers. Packages do not need it. Existing links stay, and files of others are not changed.",
    )
    parser.add_argument(
        "--root",
        type=Path,
        default=Path("/"),
        metavar="DIR",
        help="work on the system in this folder, such as an image (default: /)",
    )
    parser.add_argument(
        "--ocf-root",
        type=Path,
        default=Path("/usr/lib/ocf"),
        metavar="DIR",
        help="OCF's tree in that system (default: %(default)s)",
    )
    parser.add_argument("--remove", action="store_true", help="stop the services and timers, and remove the links")
    add_change_options(parser)
    parser.set_defaults(handler=handler)


def handler(args: argparse.Namespace, host: Host) -> int:
    """Make or remove the links, all or none of them."""
    from kvmha.actions import installation

    report = start_report(args)
    root = args.root.resolve()
    ocf = root / args.ocf_root.relative_to(args.ocf_root.anchor)
    change = installation.remove if args.remove else installation.install
    try:
        changes = change(host, root, ocf, is_dry_run=args.dry_run, report=report.step)
    except PermissionError as error:
        raise UserError(
            about(error.filename, "permission denied"), "run " + advise("kvmha install-agents") + " as root"
        ) from None
    report.finish(linked=changes.linked, removed=changes.removed, copied=changes.copied)
    return 0
