"""kvmha guest: guests whose definitions the cluster keeps."""

from __future__ import annotations

import json
import sys
import time

from kvmha.cli import guest_add, guest_change, guest_create, guest_store
from kvmha.cli.author import find_author
from kvmha.cli.output import print_table
from kvmha.errors import no_such
from kvmha.gather import cluster_source
from kvmha.guests import first_boot, overview, remove, safety
from kvmha.guests.change import find_guest, read_definitions
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.record import plain
from kvmha.tools import cib
from kvmha.tools.domain import graphics_passwords
from kvmha.tools.pacemaker_errors import no_answer_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any as Element

    from kvmha.guests.overview import GuestOverview
    from kvmha.host import Host


CHANGES = {
    "set": guest_change.set_values,
    "edit": guest_change.edit_definition,
    "take": guest_change.take_definition,
    "log": guest_change.print_log,
    "undo": guest_change.undo_change,
}
"""By verb, what changes a guest's definition or lists its changes."""


def _query_cluster(host: Host) -> Element:
    try:
        return cib.parse_tree(cib.query(host))
    except CommandError as error:
        raise no_answer_error(error) from None


def add_guest(args: argparse.Namespace, host: Host) -> int:
    return guest_add.add_guest(args, host, _query_cluster(host), find_author(host))


def create_guest(args: argparse.Namespace, host: Host) -> int:
    return guest_create.create_guest(args, host, _query_cluster(host), find_author(host))


def change_guest(args: argparse.Namespace, host: Host) -> int:
    return CHANGES[args.verb](args, host, _query_cluster(host), find_author(host))


# ------------------------------------------------------------------------------------------------- list and show


def list_guests(args: argparse.Namespace, host: Host) -> int:
    guests = overview.list_guests(host, _query_cluster(host), safety.query_status(host))
    if args.json:
        print(json.dumps({"guests": plain(guests)}))
        return 0
    for name, command in first_boot.read_notes(host).items():
        print(f"{name}: never finished its first boot ({command})", file=sys.stderr)
    if not guests:
        print("no guests (kvmha guest add FILE adds one)")
        return 0
    rows = [
        (
            guest.name,
            _format_state(guest),
            _format_number(guest.memory_mib, " MiB"),
            _format_number(guest.vcpus),
            guest.definition,
        )
        for guest in guests
    ]
    print_table(("guest", "state", "memory", "vcpu", "definition"), rows)
    _print_waiting(guests)
    return 0


def _format_state(guest: GuestOverview) -> str:
    return f"{guest.state} on {guest.node}" if guest.node else guest.state


def _format_number(number: int | None, unit: str = "") -> str:
    return "-" if number is None else f"{number}{unit}"


def _print_waiting(guests: tuple[GuestOverview, ...]) -> None:
    for guest in guests:
        for change in guest.waiting:
            print(f"{guest.name}: {change}")


def show_guest(args: argparse.Namespace, host: Host) -> int:
    root = _query_cluster(host)
    guests = {guest.name: guest for guest in overview.list_guests(host, root, safety.query_status(host))}
    if args.guest not in guests:
        raise no_such("guest", args.guest, sorted(guests))
    guest = guests[args.guest]
    xml = _read_definition(host, root, guest)
    if args.json:
        print(json.dumps({**plain(guest), "xml": xml}))
    elif args.xml:
        print(xml, end="" if xml.endswith("\n") else "\n")
    else:
        print(f"{guest.name}: {_format_state(guest)}")
        if guest.revision:
            at = time.strftime("%Y-%m-%d %H:%M", time.localtime(guest.changed_at))
            print(f"definition: revision {guest.revision}, by {guest.changed_by} on {guest.changed_on}, {at}")
        else:
            print(f"definition: {guest.definition}")
        _print_waiting((guest,))
        print(xml.rstrip("\n"))
    return 0


def _read_definition(host: Host, root: Element, guest: GuestOverview) -> str:
    """Return a guest's definition without passwords, from wherever it is."""
    if guest.definition == overview.IN_CLUSTER:
        resource = find_guest(root, guest.name)
        return read_definitions(root)[overview.domain_name(resource)].xml
    if guest.definition == overview.IN_LIBVIRT:
        return f"<!-- in libvirt: virsh dumpxml --inactive {guest.name} -->"
    return graphics_passwords.take_out(cluster_source.read_text_file(host, guest.definition))[0]


# --------------------------------------------------------------------------------------------------------- remove


def remove_guest(args: argparse.Namespace, host: Host) -> int:
    root = _query_cluster(host)
    is_known = cib.parse(cib.format_tree(root)).resource(args.guest) is not None
    if not is_known and args.guest in first_boot.read_notes(host):
        first_boot.remove_note(host, args.guest)
        print(f"{args.guest}: never finished its first boot, and is forgotten; its disk stays")
        return 0
    safety.refuse_without_majority(host, safety.query_status(host))
    described, _unread = guest_store.read_description(host, root)
    find_guest(root, args.guest)
    if not args.json:
        print(f"{args.guest}: stopping it", flush=True)
    with Interruptible():
        removal = remove.remove_guest(host, args.guest, described)
    if args.json:
        print(json.dumps(plain(removal)))
        return 0
    for constraint in removal.constraints:
        print(f"constraint removed: {constraint}", file=sys.stderr)
    where = f"; its definition is in {removal.definition}" if removal.definition else ""
    print(f"{args.guest}: removed{where}; its disks stay")
    return 0
