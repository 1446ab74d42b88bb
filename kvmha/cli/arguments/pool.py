"""The arguments of kvmha pool."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser("pool", description="Show, prune and repair the pools in which disks are made.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    listing = verbs.add_parser(
        "list",
        help="show how full the pools are",
        description="Measure how full the pools are, predict when they will be full, and keep that for kvmha status "
        "on this node. Exit code 0: all are well; 1: one is not, or did not answer; 2: bad input.",
    )
    how = listing.add_mutually_exclusive_group()
    how.add_argument("--json", action="store_true", help="as JSON")
    how.add_argument(
        "--due",
        action="store_true",
        help="only measure if the last sample is five minutes old, send alerts, and print nothing (kvmha-pools.service "
        "does so)",
    )
    listing.set_defaults(handler=_print_pools)
    prune = verbs.add_parser(
        "prune",
        help="delete disks that have been unused for seven days",
        description="Delete the disks that kvmha has made and that nothing has used for seven days, with their "
        "snapshots. For a disk that it finds unused, the seven days begin. All nodes are asked, by ssh as root. Exit "
        "code 0: done; 1: a disk could not be deleted, or it is not known whether it is used; 2: bad input, or no "
        "quorum.",
    )
    prune.add_argument("disk", metavar="DISK", nargs="?", help="only this disk, by its name in kvmha disk list")
    prune.add_argument(
        "--now", action="store_true", help="delete that disk if it is unused, without waiting seven days"
    )
    prune.add_argument("--confirm", metavar="DISK", help="with --now, the disk's name again: delete without a question")
    prune.set_defaults(handler=_prune)
    repair = verbs.add_parser(
        "repair",
        help="give a node the replicas that it lacks",
        description="Make the replicas that a node lacks in the DRBD pools, as after its disks were replaced. DRBD "
        "then copies the data to them while the guests run. Exit code 0: made; 1: not all fit, or it failed, and the "
        "same command continues; 2: bad input, or refused.",
    )
    repair.add_argument("node", metavar="NODE", help="the node's name")
    repair.add_argument(
        "--device",
        metavar="DEVICE",
        help="an empty disk on that node, in the place of a dead one: remove what is left of the dead volume group, "
        "and make it there",
    )
    repair.add_argument(
        "--pool", metavar="POOL", help="with --device, the pool that gets it, if several disks are dead"
    )
    repair.set_defaults(handler=_repair)
    for verb in (prune, repair):
        add_change_options(verb)


def _print_pools(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.pool import print_pools

    return print_pools(args, host)


def _prune(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.pool import prune

    return prune(args, host)


def _repair(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.pool import repair

    return repair(args, host)
