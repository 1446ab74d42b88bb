"""Change the cluster only while nothing migrates.

Each change aborts Pacemaker's transition, and a migrating guest is restarted if the next one places it elsewhere.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.host import Host
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import Document, Element, node_status


class _BusyError(Exception):
    """Something migrates."""


def is_quiet(host: Host, live: Document) -> bool:
    """Tell whether nothing migrates in a CIB, or is about to. Raises CommandError."""
    pending = (each for each in node_status.operation_results(live.root) if each.rc == node_status.PENDING)
    if any(each.operation.startswith("migrate") for each in pending):
        return False
    changes = crm_simulate.simulate(host, live.text).disruptions()
    return not any(change.action in ("migrate", "move", "restart") and not change.is_blocked for change in changes)


def apply_when_quiet(host: Host, edit: Callable[[Element], object]) -> bool:
    """Make an edit of the very CIB that was found quiet; tell whether nothing is left to do. Raises CommandError."""

    def edit_if_quiet(root: Element) -> None:
        before = cib.format_tree(root)
        edit(root)
        if cib.format_tree(root) != before and not is_quiet(host, cib.load(before)):
            raise _BusyError

    try:
        cib.apply_edit(host, edit_if_quiet)
    except _BusyError:
        return False
    return True
