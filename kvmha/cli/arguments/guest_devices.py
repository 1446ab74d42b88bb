"""The arguments of kvmha guest cdrom, nic and bridges."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, seconds

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host

EXIT_CODES = "Exit code 0: done, or it waits for the next start; 1: the definition has it, and {}; 2: refused."

VLAN = "vlan=20 tags its frames"


def add_verbs(verbs: Any) -> None:
    """Add these verbs to those of kvmha guest."""
    cdrom = verbs.add_parser(
        "cdrom",
        help="put an ISO image into a guest's CD drive, or eject it",
        description="Change the medium of a CD drive, in the running guest and in its definition. A guest without a "
        f"drive gets one. {EXIT_CODES.format('the guest has locked the tray')}",
    )
    cdrom.add_argument("guest", metavar="GUEST")
    cdrom.add_argument(
        "image", metavar="FILE|NAME", nargs="?", help="an image of kvmha image list, or the path of a file on all nodes"
    )
    cdrom.add_argument("--eject", action="store_true", help="leave the drive empty")
    cdrom.add_argument("--boot-once", action="store_true", help="boot from it at the guest's next start, that one time")
    cdrom.add_argument("--drive", metavar="TARGET", help="the drive, such as sdb; by default the first empty one")
    cdrom.add_argument("--force", action="store_true", help="open a tray that the guest has locked")
    cdrom.set_defaults(handler=_change_medium)
    listing, changes = _add_nic(verbs)
    bridges = verbs.add_parser(
        "bridges",
        help="list the bridges for guests",
        description="List the bridges of this node, and name the other nodes that lack one.",
    )
    bridges.set_defaults(handler=_list_bridges)
    for parser in (cdrom, *changes):
        parser.add_argument(
            "--override",
            action="store_true",
            help="continue despite objections, such as a file or bridge that a node lacks",
        )
        add_change_options(parser)
    for parser in (listing, bridges):
        parser.add_argument("--json", action="store_true", help="print the result as JSON")


def _add_nic(verbs: Any) -> tuple[argparse.ArgumentParser, tuple[argparse.ArgumentParser, ...]]:
    """Add nic; return the parser of its list, and those of its changes."""
    nic = verbs.add_parser(
        "nic",
        help="list, add, move or remove a guest's network interfaces",
        description="List a guest's network interfaces, or change them in the running guest and in its definition. "
        + EXIT_CODES.format("the running guest does not"),
    )
    nic.add_argument("guest", metavar="GUEST")
    actions = nic.add_subparsers(title="verbs", metavar="VERB", required=True)
    listing = actions.add_parser(
        "list", help="list them", description="List the interfaces, with their IP addresses as far as they are known."
    )
    listing.set_defaults(handler=_list_interfaces)
    adder = actions.add_parser("add", help="add one", description="Add an interface on a bridge.")
    setter = actions.add_parser(
        "set",
        help="plug an interface into another bridge or VLAN",
        description="Plug an interface into another bridge or VLAN.",
    )
    remover = actions.add_parser(
        "remove",
        help="remove one",
        description="Remove an interface. If the guest's system does not release it, its link is set down.",
    )
    for parser in (setter, remover):
        parser.add_argument("mac", metavar="MAC", help="its MAC address")
    for parser, text in (
        (adder, f"{VLAN}; model=e1000e, by default that of its first interface, or virtio; mac=MAC"),
        (setter, f"{VLAN}, and vlan=none ends that; by default it keeps its VLAN"),
    ):
        parser.add_argument("bridge", metavar="BRIDGE", help="a bridge that kvmha guest bridges lists")
        parser.add_argument("fields", metavar="field=value", nargs="*", help=text)
    remover.add_argument(
        "--timeout", type=seconds, default=30, metavar="TIME", help="how long to wait for the guest (default: 30s)"
    )
    for action, parser in (("add", adder), ("set", setter), ("remove", remover)):
        parser.set_defaults(action=action, handler=_change_interface)
    return listing, (adder, setter, remover)


def _change_medium(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_devices import change_medium

    return change_medium(args, host)


def _list_bridges(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_devices import list_bridges

    return list_bridges(args, host)


def _list_interfaces(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_devices import list_interfaces

    return list_interfaces(args, host)


def _change_interface(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_devices import change_interface

    return change_interface(args, host)
