"""The arguments of kvmha guest."""

from __future__ import annotations

from kvmha.cli.arguments import add_override, run_late
from kvmha.guests import machine_fields

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

NO_ROOM = "continue despite objections, such as a file that a node lacks, or no room after the loss of a node"


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "guest",
        description="Add, show and remove guests. The cluster keeps their definitions in its own configuration, so "
        "every node has them. Run it as root on any node.",
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    new = verbs.add_parser(
        "add",
        help="add a guest from its definition, and start it",
        description="Add a guest to the cluster, and wait until it runs: from its libvirt XML, or from a domain that "
        "libvirt on this node has. A domain that runs keeps running. Exit code 0: it runs, or nothing had to be "
        "changed; 1: it was added and did not start; 2: refused, and nothing was changed.",
    )
    new.add_argument(
        "definition",
        metavar="FILE|NAME",
        help="the guest's libvirt XML, or the name of a domain of this node's libvirt",
    )
    new.add_argument(
        "fields", metavar="field=value", nargs="*",
        help="fields of guests[] in cluster.yaml, such as priority=20, prefers=n1 or apart_from=web2,web3; "
        "name=NAME is what the cluster calls it",
    )  # fmt: skip
    add_override(new, NO_ROOM)
    new.add_argument(
        "--config", metavar="PATH",
        help="the reverse: write a guest's definition to this file on every node, and have it start from there again",
    )  # fmt: skip
    new.set_defaults(handler=run_late("guest.add_guest"))
    shown = verbs.add_parser("list", help="list the guests", description="List the guests of the cluster.")
    shown.set_defaults(handler=run_late("guest.list_guests"))
    one = verbs.add_parser(
        "show", help="show a guest and its definition", description="Show a guest and its definition."
    )
    one.add_argument("guest", metavar="GUEST")
    one.add_argument("--xml", action="store_true", help="print the definition alone, for a file")
    one.set_defaults(handler=run_late("guest.show_guest"))
    gone = verbs.add_parser(
        "remove",
        help="stop a guest, and remove it from the cluster",
        description="Stop a guest, remove it from the cluster, and keep its definition in a file. Its disks stay.",
    )
    gone.add_argument("guest", metavar="GUEST")
    gone.set_defaults(handler=run_late("guest.remove_guest"))
    creating = _add_create(verbs)
    creating.set_defaults(handler=run_late("guest.create_guest"))
    changing = _add_changes(verbs)
    for verb in changing:
        verb.set_defaults(handler=run_late("guest.change_guest"))
    for verb in (new, creating, shown, one, gone, *changing):
        verb.add_argument("--json", action="store_true", help="print the result as JSON")


def _add_create(verbs: Any) -> argparse.ArgumentParser:
    """Add this verb to those of kvmha guest, and return its parser."""
    fields = "; ".join(f"{name}: {expected}" for name, expected in machine_fields.EXPECTED.items())
    parser: argparse.ArgumentParser = verbs.add_parser(
        "create",
        help="make a new guest from a disk image or an installer's ISO",
        description="Make a new guest on this node, and add it to the cluster. With user-data, network-config or an "
        "ISO it boots once outside the cluster first, until it powers itself off. Exit code 0: it runs; 1: it did not "
        "finish its first boot, or did not start; 2: refused, and nothing was changed. "
        f"Fields: {fields}. Others are those of guests[] in cluster.yaml.",
    )
    parser.add_argument("guest", metavar="NAME")
    parser.add_argument("fields", metavar="field=value", nargs="+")
    parser.add_argument("--overwrite", action="store_true", help="delete what is on the disk")
    add_override(parser, NO_ROOM)
    parser.add_argument(
        "--timeout", type=int, default=60, metavar="MINUTES", help="end a first boot that takes longer (default: 60)"
    )
    return parser


def _add_changes(verbs: Any) -> tuple[argparse.ArgumentParser, ...]:
    """Add these verbs to those of kvmha guest, and return their parsers."""
    setter = verbs.add_parser(
        "set",
        help="change a guest's memory, processors or other settings",
        description="Change a guest. memory (MiB) and vcpu change its definition, and hold from its next start on; "
        "other fields are those of guests[] in cluster.yaml. Options after -- are those of virt-xml: kvmha guest set "
        "web1 -- --add-device --disk /srv/data.qcow2",
    )
    setter.add_argument("guest", metavar="GUEST")
    setter.add_argument("changes", metavar="field=value", nargs="*")
    setter.set_defaults(verb="set")
    editor = verbs.add_parser(
        "edit",
        help="edit a guest's definition",
        description="Edit a guest's definition in $EDITOR, or replace it by a file. It holds from the next start on.",
    )
    editor.add_argument("guest", metavar="GUEST")
    editor.add_argument("file", metavar="FILE", nargs="?", help="the new definition, instead of an editor")
    editor.set_defaults(verb="edit")
    taker = verbs.add_parser(
        "take",
        help="keep what virsh changed",
        description="Make the definition that libvirt has of a guest the cluster's: what virsh edit left where the "
        "guest runs or on this node, or else what it runs with. The differences are shown first. It refuses to "
        "drop a change that waits for the next start.",
    )
    taker.add_argument("guest", metavar="GUEST")
    taker.add_argument("--dry-run", action="store_true", help="show the differences, and change nothing")
    taker.set_defaults(verb="take")
    logger = verbs.add_parser(
        "log",
        help="list a guest's earlier definitions",
        description="List the definitions of a guest in the last 100 configurations that Pacemaker keeps on each node.",
    )
    logger.add_argument("guest", metavar="GUEST")
    logger.set_defaults(verb="log")
    undoer = verbs.add_parser(
        "undo",
        help="go back to a guest's earlier definition",
        description="Give a guest its earlier definition again, from the next start on. With --all: take back the last "
        "readable definitions of all guests, if those of the cluster are damaged or gone.",
    )
    undoer.add_argument("guest", metavar="GUEST", nargs="?")
    undoer.add_argument(
        "--revision", type=int, metavar="N", help="a revision of kvmha guest log (default: the one before)"
    )
    undoer.add_argument("--all", action="store_true", help="all guests whose definitions are damaged or gone")
    undoer.set_defaults(verb="undo")
    for parser in (setter, editor, taker, undoer):
        add_override(parser, NO_ROOM)
    return setter, editor, taker, logger, undoer
