"""Have Pacemaker start a monitor again that once reported a reduced service, and was cancelled, as for maintenance.

Pacemaker keeps a result of 190 or 191 as the last failure, also after the cancel. The scheduler takes that entry for a
monitor that still runs (process_recurring in lib/pengine/unpack.c, 2.1.5 and 3.0.0), so nobody would notice a crash.

Invariant: only such results are removed. A monitor that runs after all is started again, and repeats its result.
"""

from __future__ import annotations

from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import editor, stale_history
from kvmha.tools.pacemaker.cib.node_status import PENDING

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib import Element


def remove_cancelled_remarks(host: Host, root: Element) -> None:
    """Remove the results of such monitors from a CIB. Raises CommandError."""
    doubtful = {}
    for node, history, remark in list(stale_history.find_monitor_remarks(root)):
        own = next((entry for entry in history if entry.get("id") == remark.get("operation_key")), None)
        if own is None:
            editor.remove(remark)
        elif own.get("rc-code") == str(PENDING):
            # A cancel removes the monitor's own entry only if that has had a good result.
            doubtful[node, history.get("id", ""), int(remark.get("interval", ""))] = remark
    for key in doubtful.keys() & _list_cancels(host, root) if doubtful else ():
        editor.remove(doubtful[key])


def _list_cancels(host: Host, root: Element) -> set[tuple[str, str, int]]:
    """Return node, resource and interval of the monitors that the scheduler cancels."""
    with crm_simulate.temporary_folder() as folder:
        graph = crm_simulate.transition(host, cib.format_tree(root), folder=folder).graph
    cancels = (action for action in graph if action.operation == "cancel")
    return {(action.node, action.resource.partition(":")[0], action.interval_ms) for action in cancels}
