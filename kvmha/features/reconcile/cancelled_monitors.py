"""Find the monitors that once reported a reduced service, and were cancelled, as for maintenance.

Pacemaker keeps a result of 190 or 191 as the last failure, also after the cancel. The scheduler takes that entry for a
monitor that still runs (process_recurring in lib/pengine/unpack.c, 2.1.5 and 3.0.0), so nobody would notice a crash.

Once the entry is cleared, the monitor is started. One that runs after all repeats its result.
"""

from __future__ import annotations

from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.tools.pacemaker import crm_simulate
from kvmha.tools.pacemaker.cib import Document, stale_history
from kvmha.tools.pacemaker.cib.node_status import PENDING
from kvmha.tools.pacemaker.cib.stale_history import Entry

CANCELLED_FILE = ("history", "cancelled")
"""What only the maintenance shows is noted: Pacemaker clears no entry before its end."""


def list_cancelled_remarks(host: Host, live: Document, here: str) -> list[Entry]:
    """Return the results of such monitors on this node. Raises CommandError, OSError."""
    certain = []
    doubtful = {}
    for node, history, remark in stale_history.find_monitor_remarks(live.root):
        if node != here:
            continue
        entry = stale_history.read_entry(remark)
        own = next((each for each in history if each.get("id") == remark.get("operation_key")), None)
        if own is None:
            certain.append(entry)
        elif own.get("rc-code") == str(PENDING):
            # A cancel removes the monitor's own entry only if that has had a good result.
            doubtful[node, entry.resource, int(remark.get("interval", ""))] = entry
    if not doubtful:
        return certain
    noted = state_file.read(host, *CANCELLED_FILE)
    cancels = _list_cancels(host, live)
    cancelled = [entry for monitor, entry in doubtful.items() if monitor in cancels or entry.key in noted]
    if any(entry.key not in noted for entry in cancelled):
        state_file.write(host, *CANCELLED_FILE, {entry.key: "cancelled" for entry in cancelled})
    return [*certain, *cancelled]


def _list_cancels(host: Host, live: Document) -> set[tuple[str, str, int]]:
    """Return node, resource and interval of the monitors that the scheduler cancels."""
    with crm_simulate.temporary_folder() as folder:
        graph = crm_simulate.transition(host, live.text, folder=folder).graph
    cancels = (action for action in graph if action.operation == "cancel")
    return {(action.node, action.resource.partition(":")[0], action.interval_ms) for action in cancels}
