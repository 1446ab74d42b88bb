"""The arguments of kvmha guest."""

from __future__ import annotations

from kvmha.cli.arguments import (
    NO_ROOM,
    add_change_options,
    add_override,
    add_repository,
    guest_create,
    guest_devices,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "guest",
        description="Add, start, stop, change and remove guests. The cluster keeps their definitions in its own "
        "configuration, so every node has them. Run it as root on any node.",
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
        "fields",
        metavar="field=value",
        nargs="*",
        help="fields of guests[] in cluster.yaml, such as priority=20, prefers=n1 or apart_from=web2,web3; "
        "name=NAME is what the cluster calls it",
    )
    add_override(new, NO_ROOM)
    exclusive = new.add_mutually_exclusive_group()
    exclusive.add_argument("--stopped", action="store_true", help="do not start it, as for a template")
    exclusive.add_argument(
        "--config",
        metavar="PATH",
        help="the reverse: write a guest's definition to this file on every node, and have it start from there again",
    )
    new.set_defaults(verb="add")
    shown = verbs.add_parser("list", help="list the guests", description="List the guests of the cluster.")
    shown.add_argument("--load", action="store_true", help="measure for a second how busy each guest is")
    shown.set_defaults(handler=_list_guests)
    one = verbs.add_parser(
        "show",
        help="show a guest's state and fields",
        description="Show where a guest runs, its fields, devices and limits, and what waits for its next start.",
    )
    one.add_argument("guest", metavar="GUEST")
    one.add_argument("--xml", action="store_true", help="print its definition instead, for a file")
    one.set_defaults(handler=_show_guest)
    gone = verbs.add_parser(
        "remove",
        help="stop a guest, and remove it from the cluster",
        description="Stop a guest, remove it from the cluster, and keep its definition in a file. If it runs, you are "
        "asked for its name. Its disks stay; kvmha pool prune deletes those of pools after seven days.",
    )
    gone.add_argument("guest", metavar="GUEST")
    gone.add_argument("--confirm", metavar="GUEST", help="the guest's name again: remove it although it runs")
    gone.add_argument("--force", action="store_true", help="cut its power at once, without waiting for it")
    gone.set_defaults(verb="remove", override=False)
    daily = (*_add_power(verbs), _add_rename(verbs))
    _add_pause(verbs)
    _add_console(verbs)
    _add_load(verbs)
    _add_try(verbs)
    guest_devices.add_verbs(verbs)
    guest_create.add_verbs(verbs)
    setter, editor, taker, logger, undoer = _add_changes(verbs)
    for verb in (new, gone, setter, editor, taker, undoer, *daily):
        verb.set_defaults(handler=_run_verb)
        add_change_options(verb)
    for verb in (shown, one, logger):
        verb.add_argument("--json", action="store_true", help="print the result as JSON")


def _add_power(verbs: Any) -> tuple[argparse.ArgumentParser, ...]:
    """Add start, stop and restart, and return their parsers."""
    starter = verbs.add_parser(
        "start",
        help="start a guest, or clear its failures",
        description="Start a guest, if the cluster has capacity for it, and wait until it runs. Its earlier failures "
        "are cleared; a guest that runs keeps running. Exit code 0: it runs; 1: it did not start; 2: refused.",
    )
    add_override(starter, "continue despite objections, such as too little capacity after the loss of a node")
    stopper = verbs.add_parser(
        "stop",
        help="shut a guest down, and keep it stopped",
        description="Shut a guest down, and wait for its end. It stays stopped until kvmha guest start. "
        "Exit code 1: it has not shut down in time, and runs on.",
    )
    restarter = verbs.add_parser(
        "restart",
        help="shut a guest down, and start it again",
        description="Shut a guest down, and start it on the same node, with the changes that wait for its next start.",
    )
    for parser in (stopper, restarter):
        parser.add_argument("--force", action="store_true", help="cut its power at once, without waiting for it")
        parser.add_argument(
            "--override", action="store_true", help="continue despite objections, such as a guest that needs this one"
        )
    for verb, parser in (("start", starter), ("stop", stopper), ("restart", restarter)):
        parser.add_argument("guests", metavar="GUEST", nargs="+", help="several are done one after the other")
        parser.set_defaults(verb=verb)
    return starter, stopper, restarter


def _add_pause(verbs: Any) -> None:
    """Add pause and resume."""
    pauser = verbs.add_parser(
        "pause",
        help="pause a running guest",
        description="Pause a guest's processors until kvmha guest resume. It keeps its memory and its node, and does "
        "not migrate. After the loss of its node it boots on another one.",
    )
    resumer = verbs.add_parser(
        "resume",
        help="resume a paused guest",
        description="Resume a guest that is paused, is asleep, or waits for the guests of its field after.",
    )
    for verb, parser in (("pause", pauser), ("resume", resumer)):
        parser.add_argument("guest", metavar="GUEST")
        parser.set_defaults(verb=verb, handler=_run_pause)
        add_change_options(parser)


def _add_rename(verbs: Any) -> argparse.ArgumentParser:
    parser: argparse.ArgumentParser = verbs.add_parser(
        "rename",
        help="give a stopped guest another name",
        description="Give a stopped guest another name. It keeps its backups, snapshots, constraints, UEFI variables, "
        "TPM and earlier definitions. Its disks keep their names.",
    )
    parser.add_argument("guest", metavar="GUEST")
    parser.add_argument("name", metavar="NEW", help="its new name")
    add_override(parser, "continue despite objections, such as backups of an earlier guest of the new name")
    parser.set_defaults(verb="rename")
    return parser


def _add_console(verbs: Any) -> None:

    parser = verbs.add_parser(
        "console",
        help="connect to a guest's serial console or screen",
        description="Connect this terminal to a guest's serial console, on whichever node it runs. Ctrl-] ends it.",
    )
    parser.add_argument("guest", metavar="GUEST")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--vnc", action="store_true", help="offer its screen to a VNC viewer on your machine, by ssh")
    kind.add_argument("--stdio", action="store_true", help="speak VNC on standard input and output, for programs")
    parser.add_argument("--take-over", action="store_true", help="take the serial console from its current user")
    parser.set_defaults(handler=_run_console)


def _add_load(verbs: Any) -> None:
    parser = verbs.add_parser(
        "load",
        help="show how busy a guest is",
        description="Measure a guest's use of processors, memory, disks and network for three seconds, on whichever "
        "node it runs. Exit code 0: measured; 1: libvirt does not answer; 2: bad input, or the guest does not run.",
    )
    parser.add_argument("guest", metavar="GUEST", nargs="?", help="default: all running guests")
    parser.add_argument("--watch", action="store_true", help="keep measuring, also after a migration; Ctrl-C ends it")
    parser.add_argument("--json", action="store_true", help="as JSON, one object per line")
    parser.set_defaults(handler=_run_load)


def _add_try(verbs: Any) -> None:
    parser = verbs.add_parser(
        "try",
        help="start copies of guests from their backups, for tests",
        description="Start copies of guests from their backups on this node, in a network without an uplink in which "
        "they reach each other. kvmha guest console GUEST-try connects to one. They are thrown away with all that they "
        "wrote. Exit code 1: a copy did not start, or the node's guests needed the memory.",
    )
    parser.add_argument("guests", metavar="GUEST", nargs="+", help="in the order of their start")
    parser.add_argument(
        "--at",
        metavar="TIME",
        help="the last backups up to this time, such as 2026-12-24 or '2026-12-24 13:30'; by default the newest",
    )
    parser.add_argument(
        "--for",
        dest="stay",
        metavar="TIME",
        default="8h",
        help="how long the copies stay once they are up (default: 8h)",
    )
    add_repository(parser)
    add_change_options(parser)
    parser.set_defaults(handler=_run_try)


def _add_changes(verbs: Any) -> tuple[argparse.ArgumentParser, ...]:
    """Add these verbs to those of kvmha guest, and return their parsers."""
    setter = verbs.add_parser(
        "set",
        help="change a guest's memory, processors, limits or other settings",
        description="Change a guest. memory (such as 4G; a bare number is MiB) and vcpu change its definition: at "
        "once if they grow and the guest allows that, otherwise from its next start on. These act at once, and "
        "none takes them off: limits.iops=200 and limits.throughput=50MiB (per second, for each disk), "
        "limits.bandwidth=100Mbit (each interface and direction), limits.cpu=50% (each virtual CPU); for one device, "
        "limits.iops.vda or limits.bandwidth.MAC. cpu and machine, as for "
        "create, and boot, an order of targets and MAC addresses such as sda,vda, change it from its next start on; "
        "user, ssh-key, password-file, address, gateway and dns, as for create, are for a stopped guest with "
        "cloud-init; other fields are those of guests[] in cluster.yaml. Options after -- are those of virt-xml: "
        "kvmha guest set "
        "web1 -- --add-device --disk /srv/data.qcow2",
    )
    setter.add_argument("guest", metavar="GUEST")
    setter.add_argument("changes", metavar="field=value", nargs="*")
    setter.set_defaults(verb="set")
    editor = verbs.add_parser(
        "edit",
        help="edit a guest's definition",
        description="Edit a guest's definition in $EDITOR, or replace it by a file. The change applies from the next "
        "start on.",
    )
    editor.add_argument("guest", metavar="GUEST")
    editor.add_argument("file", metavar="FILE", nargs="?", help="the new definition, instead of an editor")
    editor.set_defaults(verb="edit")
    taker = verbs.add_parser(
        "take",
        help="keep the changes that were made with virsh",
        description="Store libvirt's definition of a guest in the cluster: the one that virsh edit left on the "
        "guest's node or on this node, or else the one that the guest runs with. The differences are shown first. It "
        "refuses to drop a change that waits for the next start.",
    )
    taker.add_argument("guest", metavar="GUEST")
    taker.set_defaults(verb="take")
    logger = verbs.add_parser(
        "log",
        help="list a guest's earlier definitions",
        description="List the definitions of a guest in the last 100 configurations that Pacemaker keeps on each node.",
    )
    logger.add_argument("guest", metavar="GUEST")
    logger.set_defaults(handler=_print_log)
    undoer = verbs.add_parser(
        "undo",
        help="go back to a guest's earlier definition",
        description="Give a guest its earlier definition again, from the next start on. With --all: restore the last "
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


def _list_guests(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest import list_guests

    return list_guests(args, host)


def _show_guest(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest import show_guest

    return show_guest(args, host)


def _run_verb(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_change import run_verb

    return run_verb(args, host)


def _run_pause(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_pause import run

    return run(args, host)


def _run_console(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_console import run

    return run(args, host)


def _run_load(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_load import run

    return run(args, host)


def _run_try(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_try import run

    return run(args, host)


def _print_log(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest import print_log

    return print_log(args, host)
