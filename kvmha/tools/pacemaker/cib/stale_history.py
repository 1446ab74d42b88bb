"""Two entries of a resource's history that Pacemaker keeps after their time, and restarts a healthy guest for.

The source of a migration keeps its migrate_to. Once the target's history is written anew, as after the loss of a
daemon, the scheduler takes it for a migration that has not ended (unpack_migrate_to_success in lib/pengine/unpack.c).

A probe that finds a resource running is kept a second time, as its last failure, and that copy lacks the list of
parameters that need a restart: so each change does (pcmk__check_action_config). The controller writes the copy again
at each election. Both were seen with 2.1.5 and 3.0.0.

An entry is stale only if a later one says all that it does. This module finds them; ended_migrations and last_failures
have Pacemaker forget them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from kvmha.record import Record
from kvmha.tools.pacemaker.cib import editor
from kvmha.tools.pacemaker.cib.node_status import DEGRADED, LAST_FAILURE_SUFFIX, PENDING

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

FOUND_RUNNING = ("0", "190")
FOUND_STOPPED = "7"


class Entry(Record):
    """One result in the history of a resource on a node."""

    node: str
    resource: str
    id: str
    call: int
    at: int

    @property
    def key(self) -> str:
        """What tells it from all other results of its node."""
        return f"{self.id}:{self.call}:{self.at}"


def read_entry(element: Element) -> Entry:
    """Return an lrm_rsc_op of a CIB as a value."""
    return Entry(
        node=next(element.iterancestors("node_state")).get("uname", ""),
        resource=editor.find_parent(element).get("id", ""),
        id=element.get("id", ""),
        call=_read_number(element, "call-id"),
        at=_read_number(element, "last-rc-change"),
    )


def list_entries(root: Element) -> list[Entry]:
    """Return all entries of the resources of kvmha's agents."""
    return [read_entry(entry) for _, history in _list_histories(root) for entry in history]


def list_ended_migrations(root: Element) -> list[Entry]:
    """Return the migrate_to of each migration that has ended, and whose source may be probed again."""
    return [read_entry(entry) for entry in _find_ended_migrations(root) if not _proves_arrival(root, entry)]


def list_probe_copies(root: Element) -> list[Entry]:
    """Return the entries that would turn a reload into a restart."""
    return [read_entry(entry) for entry in _find_probe_copies(root)]


def remove_probe_copy(root: Element, resource: str) -> None:
    """Remove such an entry within an edit. ``apply_edit`` has Pacemaker forget it before the change."""
    for entry in list(_find_probe_copies(root)):
        if editor.find_parent(entry).get("id") == resource:
            editor.remove(entry)


def is_stop_due(root: Element, resource: str, node: str) -> bool:
    """Tell whether a resource has migrated away from a node, whose stop of it has no result yet."""
    return any(
        not _has_later_action(history, entry)
        for name, history in _list_histories(root)
        if (name, history.get("id")) == (node, resource)
        for entry in history.iterfind("lrm_rsc_op[@operation='migrate_to'][@rc-code='0']")
    )


def find_monitor_remarks(root: Element) -> Iterator[tuple[str, Element, Element]]:
    """Yield node, history and entry of each reduced service that a recurring monitor has reported since the start."""
    for node, history in _list_histories(root):
        for entry in history:
            is_remark = _read_number(entry, "rc-code") in DEGRADED and _read_number(entry, "interval") > 0
            if is_remark and not _has_later_action(history, entry):
                yield node, history, entry


def find_recovered(root: Element, reason: str) -> Iterator[tuple[Entry, Entry]]:
    """Yield each last failure with these words in its reason, and the start by which its resource runs there again."""
    for _, history in _list_histories(root):
        start = history.find("lrm_rsc_op[@operation='start'][@rc-code='0']")
        if start is None or _has_later_action(history, start):
            continue
        for entry in history:
            is_failure = entry.get("id", "").endswith(LAST_FAILURE_SUFFIX) and reason in entry.get("exit-reason", "")
            if is_failure and _has_later_action(history, entry):
                yield read_entry(entry), read_entry(start)


def _list_histories(root: Element) -> Iterator[tuple[str, Element]]:
    for state in root.iterfind("status/node_state"):
        for history in state.iterfind("lrm/lrm_resources/lrm_resource[@provider='kvmha']"):
            yield state.get("uname", ""), history


def _find_ended_migrations(root: Element) -> Iterator[Element]:
    histories = {(node, history.get("id")): history for node, history in _list_histories(root)}
    for (node, resource), history in histories.items():
        for entry in history.iterfind("lrm_rsc_op[@operation='migrate_to'][@rc-code='0']"):
            there = histories.get((entry.get("migrate_target", ""), resource))
            if there is not None and _has_later_action(history, entry) and _has_arrived(there, entry, node):
                yield entry


def _proves_arrival(root: Element, entry: Element) -> bool:
    """Tell whether a resource is back on the source, by a migration that another node still remembers."""
    own = read_entry(entry)
    last = editor.find_parent(entry).find("lrm_rsc_op[@operation='stop']")
    if last is not None and not _has_later_action(editor.find_parent(entry), last):
        return False
    path = f"lrm_rsc_op[@operation='migrate_to'][@migrate_target='{own.node}']"
    return any(each.get("id") == own.resource and each.find(path) is not None for _, each in _list_histories(root))


def _has_later_action(history: Element, earlier: Element) -> bool:
    """Tell whether a resource has stopped, started or arrived on a node since an entry."""
    return any(
        _read_number(entry, "call-id") > _read_number(earlier, "call-id")
        for entry in history
        if entry.get("operation") in ("stop", "start", "migrate_from") and entry.get("rc-code") != str(PENDING)
    )


def _has_arrived(history: Element, migration: Element, source: str) -> bool:
    """Tell whether the target has taken a resource over, or has answered a later probe."""
    arrivals = [entry for entry in history if entry.get("operation") == "migrate_from"]
    if any(entry.get("migrate_source") == source for entry in arrivals):
        return all(entry.get("rc-code") == "0" for entry in arrivals)
    probes = (entry for entry in history if _is_probe(entry, (*FOUND_RUNNING, FOUND_STOPPED)))
    began_at = _read_number(migration, "last-rc-change")
    return any(_read_number(entry, "last-rc-change") > began_at for entry in probes)


def _find_probe_copies(root: Element) -> Iterator[Element]:
    for _, history in _list_histories(root):
        last = history.find(f"lrm_rsc_op[@id='{history.get('id')}_last_0']")
        if last is None or not _is_probe(last, FOUND_RUNNING) or _has_later_action(history, last):
            continue
        for entry in history:
            if entry.get("id", "").endswith(LAST_FAILURE_SUFFIX) and _is_probe(entry, FOUND_RUNNING):
                yield entry


def _is_probe(entry: Element, answers: tuple[str, ...]) -> bool:
    is_probe = (entry.get("operation"), entry.get("interval"), entry.get("op-status")) == ("monitor", "0", "0")
    return is_probe and entry.get("rc-code") in answers


def _read_number(entry: Element, name: str) -> int:
    text = entry.get(name, "")
    return int(text) if text.isdecimal() else -1
