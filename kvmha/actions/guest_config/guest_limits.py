"""Limit a guest's disks, interfaces and processors: in the running guest, and in its definition.

Invariant: the running guest comes first, so no definition gets a limit that libvirt has refused, and that would fail
the next failover. If the definition is not stored after all, the guest gets its earlier limits back.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy.guests import rate_limits
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.guests.rate_limits import CPU, NONE, LimitError, format_value
from kvmha.remedy import about
from kvmha.tools.domain.rate_limits import read_limits
from kvmha.tools.libvirt import qemu_conf
from kvmha.tools.libvirt.disk_changes import CHANGE_LIMIT
from kvmha.tools.libvirt.limit_changes import LimitChanges

FIELD = "limits"


def parse_arguments(name: str, xml: str, assignments: Iterable[str]) -> dict[str, int]:
    """Return the limits that arguments such as limits.iops=200 and limits=none ask for. Raises UserError."""
    given: dict[str, str] = {}
    for assignment in assignments:
        place, _, text = assignment.partition("=")
        if place == FIELD and text not in (NONE, "null"):
            raise UserError(about(name, f'{FIELD}: not valid: "{text}" (expected {NONE}, or such as limits.iops=200)'))
        if given.setdefault(place.lower(), text) != text:
            raise UserError(about(name, f"{place}: given twice, {given[place.lower()]} and {text} (expected once)"))
    is_complete = given.pop(FIELD, None) is not None
    return expand(name, xml, {place.partition(".")[2]: text for place, text in given.items()}, is_complete=is_complete)


def expand(name: str, xml: str, given: Mapping[str, str], *, is_complete: bool) -> dict[str, int]:
    """Return ``rate_limits.expand`` for a guest with this definition. Raises UserError."""
    try:
        return rate_limits.expand(given, read_limits(xml), is_complete=is_complete)
    except LimitError as error:
        raise UserError(about(name, f"{FIELD}.{error}")) from None


@contextlib.contextmanager
def limit_running(operation: Operation, store: GuestStore, name: str, wanted: Mapping[str, int]) -> Iterator[bool]:
    """Give a claimed guest limits that the block stores; tell whether any is new. Raises UserError, CommandError."""
    node = _find_node(store, name, wanted) if wanted else ""
    if not node:
        yield False
        return
    params = change.find_guest(store.live.records, name).params
    libvirt = LimitChanges(store.host, libvirt_access.node_uri(store.host, params, node), lambda: CHANGE_LIMIT)
    guest = GuestIdentity(name=params["domain"])
    try:
        now = read_limits(libvirt.query_running(guest))
    except CommandError as error:
        raise UserError(about(name, f"cannot be limited on {node}: {error}")) from None
    # A device that the guest lacks waits for the next start, and so do custom limits: they could not be put back.
    before = {each: old for each, value in wanted.items() if (old := now.get(each)) is not None and old != value}
    had_changed = operation.has_changed
    is_done = bool(before) and operation.proceed()
    try:
        try:
            if is_done:
                libvirt.set_limits(guest, {each: wanted[each] for each in before})
        except CommandError as error:
            raise UserError(about(name, f"cannot be limited on {node}: {error}")) from None
        yield bool(before)
    except UserError:
        if is_done:
            libvirt.set_limits(guest, before)
            operation.has_changed = had_changed
        raise
    for each, old in before.items():
        effect = f"{'takes' if is_done else 'would take'} effect at once, {format_value(each, old)} before"
        store.options.report(f"{name}: {FIELD}.{each}={format_value(each, wanted[each])} {effect}")


def _find_node(store: GuestStore, name: str, wanted: Mapping[str, int]) -> str:
    """Return where the guest runs; empty if it is stopped. Raises UserError."""
    seen = store.live.status.resource(name)
    if seen is not None and seen.pending not in ("", "Monitoring"):
        raise UserError(about(name, f"is {seen.pending.lower()} (wait for the end of that)"))
    node = seen.nodes[0] if seen is not None and seen.nodes else ""
    if not node and wanted.get(CPU) and qemu_conf.lacks_cpu_controller(store.host):
        problem = f"{FIELD}.{CPU}: it would not start with that"
        raise UserError(about(name, problem), f"add cpu to cgroup_controllers in {qemu_conf.PATH} on each node")
    return node
