"""The arguments of kvmha snapshot."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser(
        "snapshot", description="Make, list and restore local snapshots of guests: DRBD on thin volumes, qcow2 and RBD."
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    create = verbs.add_parser(
        "create",
        help="make a snapshot of a guest's disks",
        description="Make a snapshot of a guest's disks: within qcow2 and RBD images, and for DRBD on each node that "
        "has a current replica. The guest keeps running. Other nodes are reached by ssh as root. Exit code 0: made; "
        "1: a node, or all, could not make it; 2: bad input, a disk can have no snapshot, or is busy.",
    )
    which = create.add_mutually_exclusive_group(required=True)
    which.add_argument("guest", metavar="GUEST", nargs="?", help="the guest's name")
    which.add_argument(
        "--due",
        action="store_true",
        help="make those that are due on this node, and remove old ones (kvmha-snapshot.timer does so every minute)",
    )
    create.add_argument("--name", metavar="NAME", help="a name for the snapshot, such as before-upgrade")
    create.add_argument("--note", metavar="TEXT", default="", help="a note of one line, shown by kvmha snapshot list")
    create.set_defaults(handler=_create)
    listing = verbs.add_parser(
        "list",
        help="list snapshots",
        description="List the snapshots on all nodes that are online and in the guests' images, the newest last. "
        "Exit code 0: listed; 1: a node or an image did not answer; 2: bad input.",
    )
    listing.add_argument("guest", metavar="GUEST", nargs="?", default="", help="only the disks of this guest")
    listing.add_argument("--json", action="store_true", help="as JSON")
    listing.set_defaults(handler=_print_snapshots)
    restore = verbs.add_parser(
        "restore",
        help="bring a guest's disks back to a snapshot",
        description="Have the cluster stop a guest, bring its disks back to a snapshot, and let the cluster start it "
        "again. Its present state is kept as a snapshot first. Exit code 0: restored; 1: it failed, and is taken back; "
        "2: bad input, or refused, and the disks were not changed.",
    )
    restore.add_argument("guest", metavar="GUEST", help="the guest's name")
    restore.add_argument("id", metavar="ID", nargs="?", help="the snapshot's id or name; by default the newest")
    restore.add_argument(
        "--with-definition", action="store_true", help="also bring back its definition, UEFI variables and TPM"
    )
    restore.add_argument(
        "--override",
        action="store_true",
        help="continue despite objections to that definition, or if the present state cannot be kept",
    )
    restore.add_argument(
        "--abort", action="store_true", help="take back an interrupted restore now, of a snapshot or of a backup"
    )
    restore.add_argument("--confirm", metavar="GUEST", help="the guest's name again: restore without a question")
    restore.set_defaults(handler=_restore)
    remove = verbs.add_parser(
        "remove",
        help="remove a snapshot",
        description="Remove a snapshot from all nodes that are online, and from the guest's images. Exit code 0: "
        "removed; 1: a node or an image may still have it; 2: bad input.",
    )
    remove.add_argument("guest", metavar="GUEST", help="the guest's name; it may have been removed since")
    remove.add_argument("id", metavar="ID", help="the snapshot's id or name")
    remove.add_argument("--confirm", metavar="GUEST", help="the guest's name again; not needed, but checked")
    remove.set_defaults(handler=_remove)
    for verb in (create, restore, remove):
        add_change_options(verb)


def _create(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.snapshot import create

    return create(args, host)


def _print_snapshots(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.snapshot import print_snapshots

    return print_snapshots(args, host)


def _restore(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.snapshot import restore

    return restore(args, host)


def _remove(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.snapshot import remove

    return remove(args, host)
