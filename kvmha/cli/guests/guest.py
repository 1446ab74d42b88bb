"""kvmha guest list, show and log: the guests, and their definitions."""

from __future__ import annotations

import argparse
import difflib
import functools
import json
import sys
from collections.abc import Iterator, Mapping
from typing import Any

from kvmha.actions.command_frame import claims, unfinished
from kvmha.cli.output import print_table
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.guests import console, details, load, overview, undo
from kvmha.features.guests.overview import GuestOverview
from kvmha.host import Host, dates
from kvmha.policy.cluster.unfinished_work import describe
from kvmha.policy.guests import run_state
from kvmha.policy.guests.guest_load import GuestLoad
from kvmha.policy.guests.rate_limits import NONE
from kvmha.record import plain
from kvmha.tools.domain import differences, editor, next_start


def list_guests(args: argparse.Namespace, host: Host) -> int:
    guests = overview.list_guests(LiveCluster(host).require())
    loads = {name: sample for name, _node, sample in next(load.watch_all(host, load.SHORT_S))} if args.load else {}
    if args.json:
        listed = [{**plain(guest), **({"load": plain(loads.get(guest.name))} if args.load else {})} for guest in guests]
        print(json.dumps({"guests": listed}))
        return 0
    for work in unfinished.list_left(unfinished.read_notes(host), claims.read_own(host)):
        print(describe(work), file=sys.stderr)
    if not guests:
        print("no guests (kvmha guest add FILE adds one)")
        return 0
    rows = [
        (
            guest.name,
            _format_state(guest),
            _format_number(guest.memory_mib, " MiB"),
            _format_number(guest.vcpus),
            *([_format_percent(loads.get(guest.name))] if args.load else []),
            guest.definition,
        )
        for guest in guests
    ]
    print_table(("guest", "state", "memory", "vcpu", *(["load"] if args.load else []), "definition"), rows)
    _print_waiting(guests)
    return 0


def _format_state(guest: GuestOverview) -> str:
    if guest.run_state == run_state.TWICE:
        return "runs twice"
    return f"{guest.run_state} on {guest.node}" if guest.node else guest.run_state


def _format_number(number: int | None, unit: str = "") -> str:
    return "-" if number is None else f"{number}{unit}"


def _format_percent(sample: GuestLoad | None) -> str:
    return "-" if sample is None or sample.cpu_percent is None else f"{sample.cpu_percent:.0f} %"


def _print_waiting(guests: tuple[GuestOverview, ...]) -> None:
    for guest in guests:
        if guest.remark:
            # Most exit reasons begin with their guest already, as "web1 is paused".
            print(guest.remark if guest.remark.startswith(guest.name) else f"{guest.name}: {guest.remark}")
        for change in guest.waiting:
            print(f"{guest.name}: {change}")


def show_guest(args: argparse.Namespace, host: Host) -> int:
    live = LiveCluster(host).require()
    guest = overview.query_guest(live, args.guest)
    xml = overview.read_definition(host, live.document, guest)
    if args.xml and not args.json:
        print(xml, end="" if xml.endswith("\n") else "\n")
        return 0
    parts = details.query_details(host, live.document, guest, xml)
    fields = details.read_fields(host, live.document, guest.name)
    if args.json:
        consoles = console.list_consoles(xml)
        print(json.dumps({**plain(guest), **plain(parts), "fields": fields, "xml": xml, "consoles": consoles}))
        return 0
    print(f"{guest.name}: {_format_state(guest)}")
    for title, text in (*_list_fields(fields), *_list_parts(parts), ("definition", _format_definition(guest))):
        print(f"{title}: {text}")
    _print_waiting((guest,))
    if not guest.node and parts.boot_once:
        print(f"{guest.name}: {next_start.BOOT_ONCE.format(parts.boot_once)}")
    return 0


def _list_fields(fields: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the names and values of the fields that are set; a missing probe or backup is said too."""
    for name in ("priority", "prefers", "nodes", "apart_from", "never_with", "after"):
        value = fields.get(name)
        if value not in (None, ()):
            yield name, ", ".join(value) if isinstance(value, tuple) else str(value)
    if fields.get("migrate") is False:
        yield "migrate", "false"
    yield "service.probe", fields.get("probe") or "none"
    yield "backup.every", fields.get("backup_every") or "not set up"


def _list_parts(parts: details.GuestDetails) -> Iterator[tuple[str, str]]:
    """Yield what the guest has now. What waits for its next start has its own lines."""
    if parts.present is None:
        yield "size, devices and limits", "not known"
        return
    yield "memory", f"{parts.present.memory_mib} MiB"
    yield "vcpu", str(parts.present.vcpus)
    yield from ((f"disk {target}", source) for target, source in parts.present.disks.items())
    for interface in parts.interfaces:
        if interface.is_plugged is not False:
            yield f"interface {interface.mac}", ", ".join(interface.addresses) or "no address known"
    limits = [(f"limits.{each.name}", each.present) for each in parts.limits if each.present not in (None, NONE)]
    yield from ((name, str(text)) for name, text in limits or [("limits", NONE)])


def _format_definition(guest: GuestOverview) -> str:
    where = guest.definition
    if guest.revision:
        at = dates.format_local(guest.changed_at, dates.MINUTE)
        where = f"revision {guest.revision}, by {guest.changed_by} on {guest.changed_on}, {at}"
    return f"{where} (--xml prints it)"


MOST_LINES = 12
"""More lines than these differ once libvirt has rewritten a definition."""


def print_log(args: argparse.Namespace, host: Host) -> int:
    """List the definitions that are known of a guest."""
    revisions = undo.list_revisions(LiveCluster(host).require(), args.guest, functools.partial(print, file=sys.stderr))
    if args.json:
        print(json.dumps({"revisions": plain([each.replace(passwords={}) for each in revisions])}))
        return 0
    for number, kept in enumerate(revisions):
        at = dates.format_local(kept.changed_at)
        print(f"revision {kept.revision}: {at} by {kept.changed_by} on {kept.changed_on}")
        if number + 1 < len(revisions):
            for line in _changed_lines(revisions[number + 1].xml, kept.xml):
                print(f"    {line}")
    return 0


def _changed_lines(old: str, new: str) -> list[str]:
    """Return the lines that differ, with - for the old ones and + for the new ones; of many, what they change."""
    before, after = (editor.respell(xml).splitlines() for xml in (old, new))
    diff = difflib.unified_diff(before, after, lineterm="", n=0)
    lines = [line for line in list(diff)[2:] if not line.startswith("@@")]
    if len(lines) <= MOST_LINES:
        return lines
    return differences.describe_differences(old, new) or ["the same in other words"]
