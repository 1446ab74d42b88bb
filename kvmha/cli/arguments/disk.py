"""The arguments of kvmha disk."""

from __future__ import annotations

from kvmha.cli.arguments import NO_ROOM, add_change_options, add_override, seconds

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host

CODES = "Exit code 0: done; 1: unfinished, and the same command continues; 2: refused, and nothing was changed."


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser(
        "disk", description="List, add, grow, move and remove the disks of guests, from any node and without a restart."
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True, dest="verb")
    listing = verbs.add_parser(
        "list",
        help="list disks",
        description="List the disks of guests, and the unused and unfinished disks of pools with the command that "
        "brings them back or continues. Exit code 0: listed; 2: bad input.",
    )
    listing.add_argument("guest", metavar="GUEST", nargs="?", default="", help="only the disks of this guest")
    listing.add_argument("--json", action="store_true", help="as JSON")
    listing.set_defaults(handler=_print_disks)

    adding = _add_verb(
        verbs,
        "add",
        "add a disk to a guest",
        "Make a disk in a pool, or take an unused one, and give it to a guest.",
        has_disk=False,
    )
    adding.add_argument(
        "words",
        metavar="SIZE",
        nargs="+",
        help="a size such as 100G, or the name of an unused disk; then pool=NAME (default: the first pool) and "
        "bus=virtio, scsi, sata or ide (default: that of its boot disk)",
    )
    growing = _add_verb(verbs, "grow", "grow a disk", "Grow a disk, and tell the guest.")
    growing.add_argument(
        "size", metavar="SIZE", nargs="+", help="the new size, such as 60G, or the increase, such as +10G"
    )
    moving = _add_verb(
        verbs,
        "move",
        "move a disk into a pool",
        "Copy a disk into a pool, and switch the guest to the copy. A running guest is paused for the moment "
        "of the switch. The old disk is kept for seven days, and for ever if kvmha has not made it.",
    )
    moving.add_argument("pool", metavar="POOL", nargs="?", default="", help="the pool")
    moving.add_argument("--bandwidth", metavar="MIB", type=int, default=0, help="copy at most this many MiB/s")
    moving.add_argument("--cancel", action="store_true", help="cancel a move that was interrupted")
    removing = _add_verb(
        verbs,
        "remove",
        "remove a disk from a guest",
        "Remove a disk from a guest. The disk is kept for seven days, and for ever if kvmha has not made it.",
    )
    removing.add_argument(
        "--timeout",
        "--wait",
        metavar="SECONDS",
        type=seconds,
        default=30,
        help="how long to wait for the guest to release the disk (default: 30)",
    )
    for verb in (adding, moving, removing):
        add_override(verb, NO_ROOM)
    for verb in (adding, growing, moving, removing):
        add_change_options(verb)
        verb.set_defaults(handler=_change_disk, override=False)


def _add_verb(verbs: Any, name: str, summary: str, description: str, *, has_disk: bool = True) -> Any:
    parser = verbs.add_parser(name, help=summary, description=f"{description} {CODES}")
    parser.add_argument("guest", metavar="GUEST", help="the guest's name")
    if has_disk:
        parser.add_argument("disk", metavar="DISK", help="its target such as vdb, or its name in kvmha disk list")
    return parser


def _print_disks(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.disk import print_disks

    return print_disks(args, host)


def _change_disk(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.disk import change_disk

    return change_disk(args, host)
