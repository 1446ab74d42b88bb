"""The arguments of kvmha backup."""

from __future__ import annotations

import argparse

from kvmha.cli.arguments import run_late
from kvmha.policy.backup_plan import PASSWORD_FILE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser("backup", description="Back up guests, and show how old their backups are.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    status = verbs.add_parser(
        "status",
        help="show how old each guest's backup is, and who makes the next one",
        description="Show of each guest how old its last backup is, whether it was started from it, and which node "
        "makes the next one. Exit code 0: all is well; 1: a guest has no backup, or one older than twice its interval, "
        "or did not start from it, or the repository does not answer, or was not copied or cleaned; 2: bad input, or "
        "no backups are set up.",
    )
    status.add_argument("--json", action="store_true", help="as JSON")
    status.set_defaults(handler=run_late("backup.print_status"))
    _add_run(verbs)
    _add_prove(verbs)
    _add_restore(verbs)
    listing = verbs.add_parser(
        "list",
        help="list the backups of a guest",
        description="List the backups of a guest that the repository has, the newest last. Exit code 0: there are "
        "backups; 1: there are no backups, or the repository does not answer; 2: bad input, or no backups are set up.",
    )
    listing.add_argument("guest", metavar="GUEST", help="the guest's name; it may have been removed since")
    listing.add_argument("--json", action="store_true", help="as JSON")
    listing.set_defaults(handler=run_late("backup.print_backups"))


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
        "--due", action="store_true",
        help="those that are due on this node, and one start of a guest from its backup (kvmha-backup.timer does so "
        "every 5 minutes)",
    )  # fmt: skip
    parser.add_argument("--json", action="store_true", help="as JSON")
    # What the guest's node runs on the node that reads the disks.
    parser.add_argument("--from-snapshot", action="store_true", help=argparse.SUPPRESS)
    parser.set_defaults(handler=run_late("backup_run.run_backups"))


def _add_prove(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "prove",
        help="start a guest from its last backup, to see whether that works",
        description="Start a guest from its last backup on this node, beside the guest itself and in a network of "
        "its own, ask its service, and end it. Nothing is restored. Exit code 0: it started; 1: it did not, or the "
        "node has no room for it; 2: bad input, or no backups are set up.",
    )
    parser.add_argument("guest", metavar="GUEST", help="the guest's name")
    parser.add_argument(
        "--service", metavar="PROBE",
        help="tcp://HOST:PORT or http://HOST:PORT/PATH; by default the guest's service.probe in cluster.yaml",
    )  # fmt: skip
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=run_late("backup_prove.prove"))


def _add_restore(verbs: Any) -> None:
    """Add the verb to those of kvmha backup."""
    parser = verbs.add_parser(
        "restore",
        help="restore a guest's disks, or write them to a folder",
        description="Overwrite the disks of a stopped guest with those of a backup. With --as, write them to a new "
        "folder instead, as raw images, with the guest's definition; guest and cluster are then left alone, and with "
        "--repository no cluster is needed. Exit code 0: restored; 1: the repository or the storage failed, and the "
        "disks may be half written, or the folder was removed; 2: bad input, or something is against it, and nothing "
        "was changed.",
    )
    parser.add_argument("guest", metavar="GUEST", help="the guest's name; it may have been removed since")
    parser.add_argument("--as", dest="folder", metavar="FOLDER", help="write to this folder, which is made")
    parser.add_argument(
        "--at", metavar="TIME",
        help="the last backup up to this local time, such as 2026-12-24 or '2026-12-24 13:30'; by default the newest",
    )  # fmt: skip
    parser.add_argument(
        "--disk", dest="disks", metavar="DISK", action="append", default=[],
        help="only this disk, such as vda (can be repeated)",
    )  # fmt: skip
    parser.add_argument(
        "--confirm", metavar="GUEST", help="the guest's name again: overwrite its disks without a question"
    )
    parser.add_argument("--repository", metavar="ADDRESS", help="this repository, and not that of the cluster")
    parser.add_argument(
        "--password-file", metavar="FILE", help=f"the file with its password (with --repository: {PASSWORD_FILE})"
    )
    parser.add_argument(
        "--environment-file", metavar="FILE", help="a file with variables for restic, such as the keys of a cloud"
    )
    parser.set_defaults(handler=run_late("backup_restore.restore_guest"))
