"""Have a resource probed again whose monitor has changed its answer after this node's clock was set back.

The scheduler orders the results of one monitor by their times (sort_op_by_callid in Pacemaker's lib/pengine, seen with
2.1.5). So it takes the earlier success for the last result, and recovers nothing; and an earlier remark never ends.
The probe replaces that history.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.tools.pacemaker import consent, crm_resource
from kvmha.tools.pacemaker.cib import Element, node_status
from kvmha.tools.pacemaker.cib.node_status import DEGRADED, RUNNING

TIMEOUT_S = 30.0

AHEAD_S = 60.0


@on.change_of(*on.CLUSTER)
def probe_again(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Probe those of this node again; tell whether there were none. Raises CommandError."""
    root = live.root
    remarks = _find_future_remarks(root, live.here, live.host.wall_clock())
    overlooked = sorted({*_find_overlooked(root, live.here), *remarks})
    names = [name for name in overlooked if consent.may_act(live.document, live.status, name)]
    for name in names if names and live.is_quiet() else ():
        crm_resource.refresh(live.host, name, node=live.here, timeout=TIMEOUT_S, is_alone=True)
        say(f"{name}: is probed again, as its results are out of order since the clock was set back")
    return not names


def _find_future_remarks(root: Element, node: str, now: float) -> Iterator[str]:
    """Yield each resource with a reduced service that is dated in the future."""
    for result in node_status.operation_results(root):
        if result.node == node and result.interval_ms and result.rc in DEGRADED and result.at > now + AHEAD_S:
            yield result.resource


def _find_overlooked(root: Element, node: str) -> Iterator[str]:
    """Yield each resource whose running monitor has a failure that is dated before the resource's last action."""
    results = [each for each in node_status.operation_results(root) if each.node == node and each.call > 0]
    for failure in (each for each in results if each.interval_ms and each.rc not in (*RUNNING, *DEGRADED)):
        own = [each for each in results if each.resource == failure.resource]
        actions = [each for each in own if not each.interval_ms]
        is_hidden = any(each.call == failure.call and each.at > failure.at for each in own)
        if is_hidden and actions and actions[-1].call < failure.call and actions[-1].at > failure.at:
            yield failure.resource
