"""The arguments of kvmha backup."""

from __future__ import annotations

import argparse

from kvmha.cli.arguments import add_change_options, add_override, add_repository

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser("backup", description="Back up guests, and show how old their backups are.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    status = verbs.add_parser(
        "status",
        help="show how old each guest's backup is, and who makes the next one",
        description="Show for each guest how old its last backup is, whether it was started from that backup, and "
        "which node makes the next one. Exit code 0: all is well; 1: a guest has no backup, or one older than twice "
        "its interval, or did not start from it, or a repository does not answer, is damaged, or was not copied, "
        "verified or cleaned; 2: bad input, or no backups are set up.",
    )
    status.add_argument("--json", action="store_true", help="as JSON")
    status.set_defaults(handler=_print_status)
    _add_run(verbs)
    _add_prove(verbs)
    _add_restore(verbs)
    _add_files(verbs)
    listing = verbs.add_parser(
        "list",
        help="list the backups of a guest, or all guests of a repository",
        description="List the backups of a guest that the repository has, the newest last; without a guest, all guests "
        "that it has. With --repository no cluster is needed. Exit code 0: there are backups; 1: there are no backups, "
        "or the repository does not answer; 2: bad input, or no backups are set up.",
    )
    listing.add_argument("guest", metavar="GUEST", nargs="?", help="the guest's name; it may have been removed since")
    add_repository(listing)
    listing.add_argument("--json", action="store_true", help="as JSON")
    listing.set_defaults(handler=_print_backups)
    _add_describe(verbs)
    _add_maintenance(verbs)


def _add_describe(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "describe",
        help="print the cluster.yaml that the backups have, for a new cluster",
        description="Print the cluster.yaml of the newest backup, without passwords, and without the guests, which "
        "kvmha backup restore --all brings back. With --repository no cluster is needed. Exit code 0: printed; 1: the "
        "repository does not answer; 2: bad input, or no backup has one.",
    )
    parser.add_argument(
        "guest", metavar="GUEST", nargs="?", help="from the backups of this guest (default: of any guest)"
    )
    parser.add_argument(
        "--cluster",
        metavar="NAME",
        help="of this cluster (default: the cluster of the newest backup; at a standby site, its home site)",
    )
    parser.add_argument("--whole", action="store_true", help="print it unchanged, with the guests")
    parser.add_argument("--at", metavar="TIME", help="from the last backup up to this time, such as 2026-12-24")
    add_repository(parser)
    parser.set_defaults(handler=_print_description)


def _add_run(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "run",
        help="back up guests now",
        description="Back up guests now, each on the node on which it runs. Other nodes are reached by ssh as root. "
        "Exit code 0: each guest is backed up; 1: a backup failed; 2: bad input, or no backups are set up.",
    )
    parser.add_argument("guests", metavar="GUEST", nargs="*", help="the guests to back up")
    parser.add_argument("--all", action="store_true", help="all guests that have backups")
    parser.add_argument(
        "--due",
        action="store_true",
        help="back up the guests that are due on this node, and test one backup by starting it (kvmha-backup.timer "
        "does so every 5 minutes)",
    )
    parser.add_argument(
        "--full", action="store_true", help="read each disk in full, and ignore the record of changed blocks"
    )
    add_override(parser, "continue from backups that this cluster did not make; the last of them becomes protected")
    add_change_options(parser)
    parser.set_defaults(handler=_run_backups)


def _add_prove(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "prove",
        help="start a guest from its last backup, to see whether that works",
        description="Start a guest from its last backup on this node, beside the guest itself and in a network of its "
        "own, ask its service, and end it. Nothing is restored. Exit code 0: it started; 1: it did not, or that is "
        "not known, or the node has no capacity for it; 2: bad input, or no backups are set up.",
    )
    parser.add_argument("guest", metavar="GUEST", help="the guest's name")
    parser.add_argument(
        "--service",
        metavar="PROBE",
        help="tcp://HOST:PORT or http://HOST:PORT/PATH; by default the guest's service.probe in cluster.yaml",
    )
    add_change_options(parser)
    parser.set_defaults(handler=_prove)


def _add_restore(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "restore",
        help="restore a guest or all guests, make a second guest, or write disks to a folder",
        description="Overwrite the disks of a stopped guest with those of a backup, after keeping their state as a "
        "snapshot. --add adds a guest that the "
        "cluster lacks, on new disks of a pool; --all does so with all guests of the repository, and --new makes a "
        "second guest. With --as, write the disks to a new folder instead, as raw images, with the guest's "
        "definition; guest and cluster are then left alone, and with --repository no cluster is needed. Exit code 0: "
        "restored; 1: the repository or the storage failed, and the restore is taken back, or the folder was "
        "removed; or a guest does not start, or one of --all was refused; 2: bad input, or refused, and nothing was "
        "changed.",
    )
    parser.add_argument("guest", metavar="GUEST", nargs="?", help="the guest's name; it may have been removed since")
    parser.add_argument(
        "fields",
        metavar="FIELD=VALUE",
        nargs="*",
        default=[],
        help="for a guest that is added: pool=NAME; network=BRIDGE, none, or pairs such as br0:br20,br1:br21; and "
        "fields of a guest in cluster.yaml",
    )
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--as", dest="folder", metavar="FOLDER", help="write to this new folder")
    where.add_argument(
        "--add", action="store_true", help="add a guest that the cluster lacks; it must not run anywhere else"
    )
    where.add_argument("--new", metavar="NAME", help="make a second guest, with its own UUID and MAC addresses")
    where.add_argument(
        "--all",
        action="store_true",
        help="add all guests of the repository that the cluster lacks, with their names, UUIDs and MAC addresses",
    )
    parser.add_argument("--stopped", action="store_true", help="do not start a guest that is added")
    parser.add_argument(
        "--unencrypted", action="store_true", help="restore disks that libvirt encrypted also without dm-crypt"
    )
    _add_choice(parser)
    parser.add_argument(
        "--disk",
        dest="disks",
        metavar="DISK",
        action="append",
        default=[],
        help="only this disk, such as vda (can be repeated)",
    )
    parser.add_argument(
        "--confirm",
        metavar="GUEST",
        help="the guest's name again, or with --all that of the cluster: continue without a question",
    )
    parser.add_argument(
        "--verify",
        action="store_true",
        help="read the whole backup before the disks are touched, also where a snapshot keeps their state",
    )
    add_override(parser, "continue although the backup is of another guest or disk, or a node lacks what it needs")
    add_repository(parser)
    add_change_options(parser)
    parser.set_defaults(handler=_restore_guest)


def _add_files(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "files",
        help="list files in a backup, or copy them out",
        description="List a folder of a guest as it is in a backup, or copy a file or folder out of it. The guest goes "
        "on running. Exit code 0: done; 1: the repository or libguestfs failed; 2: bad input, or no such file.",
    )
    parser.add_argument("guest", metavar="GUEST", help="the guest's name; it may have been removed since")
    parser.add_argument("path", metavar="PATH", help="a file or folder of the guest, such as /etc/nginx")
    parser.add_argument("--to", metavar="FOLDER", help="copy it into this folder; nothing there is overwritten")
    parser.add_argument(
        "--from",
        dest="device",
        metavar="DEVICE",
        default="",
        help="PATH is in this file system, such as /dev/sdb1; by default as the guest's system mounts them",
    )
    _add_choice(parser)
    add_repository(parser)
    add_change_options(parser)
    parser.add_argument("--stdio", action="store_true", help=argparse.SUPPRESS)
    parser.set_defaults(handler=_get_files)


def _add_maintenance(verbs: Any) -> None:
    """Add the verbs that look after the repositories."""
    verify = verbs.add_parser(
        "verify",
        help="read all data of the repositories, and check them",
        description="Read all data of both repositories, and compare them with their checksums; backups go on "
        "meanwhile. The cluster checks a fifth of the data each week. Exit code 0: they are intact; 1: one is "
        "damaged, or does not answer; 2: bad input, or no backups are set up.",
    )
    verify.set_defaults(handler=_verify)
    prune = verbs.add_parser(
        "prune",
        help="remove the backups that have expired",
        description="Remove the backups that backup.keep does not keep from one repository, and their data. The "
        "cluster does so each week. Exit code 0: done; 1: the repository failed; 2: bad input.",
    )
    prune.add_argument(
        "file",
        metavar="FILE",
        nargs="?",
        help="use the settings of this cluster.yaml, for all guests in the repository; needs no cluster",
    )
    prune.set_defaults(handler=_prune)
    remove = verbs.add_parser(
        "remove",
        help="remove backups of a guest",
        description="Remove backups of a guest from both repositories, also protected ones. Their data are deleted by "
        "the next prune. Exit code 0: done; 1: a repository failed; 2: bad input.",
    )
    remove.add_argument("guest", metavar="GUEST", help="the guest's name; it may have been removed since")
    remove.add_argument("ids", metavar="ID", nargs="*", help="the backups, as kvmha backup list shows them")
    remove.add_argument("--all", action="store_true", help="all backups of the guest")
    remove.add_argument("--confirm", metavar="GUEST", help="the guest's name again: remove without a question")
    remove.set_defaults(handler=_remove)
    for parser in (prune, remove):
        add_repository(parser)
    for parser in (verify, prune, remove):
        add_change_options(parser)


def _add_choice(parser: argparse.ArgumentParser) -> None:
    """Add the options that choose a backup."""
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument(
        "--at",
        metavar="TIME",
        help="the last backup up to this time, such as 2026-12-24, '2026-12-24 13:30' or '2026-10-25 02:30+02:00'; by "
        "default the newest",
    )
    choice.add_argument("--id", metavar="ID", help="this backup, as kvmha backup list shows it")


def _print_status(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup import print_status

    return print_status(args, host)


def _print_backups(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup import print_backups

    return print_backups(args, host)


def _print_description(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_recovery import print_description

    return print_description(args, host)


def _run_backups(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_run import run_backups

    return run_backups(args, host)


def _prove(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_prove import prove

    return prove(args, host)


def _restore_guest(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_restore import restore_guest

    return restore_guest(args, host)


def _get_files(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_files import get_files

    return get_files(args, host)


def _verify(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_maintenance import verify

    return verify(args, host)


def _prune(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_maintenance import prune

    return prune(args, host)


def _remove(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.backups.backup_maintenance import remove

    return remove(args, host)
