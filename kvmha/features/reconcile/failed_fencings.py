"""Have Pacemaker try a fencing again when its device answers. After ten failures it would wait for any other event.

Invariant: nothing is fenced here. A changed attribute starts a transition, in which the scheduler decides as always.
"""

from __future__ import annotations

import contextlib

from kvmha.cluster.state import fence_trials
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import causes
from kvmha.features.reconcile.retries import Retries
from kvmha.store.attributes import FENCING_RETRY
from kvmha.tools.pacemaker import node_attributes

TIMEOUT_S = 20.0


def retry_fencings(live: LiveCluster, retries: Retries) -> None:
    """On the coordinator, have the due fencings tried again. Raises CommandError, UserError, OSError."""
    status = live.status
    if not status.is_quorate or status.coordinator != live.here:
        return
    failed = status.last_fencings("failed").keys() - {each.target for each in status.fencings if not each.completed}
    for target in (node.name for node in status.nodes if node.is_unclean and node.name in failed):
        subject = f"fencing of {target}"
        cause = causes.why_no_fencing(live, fence_trials.gather_facts(live.host), target)
        is_due = not cause
        # A full /run holds up no fencing.
        with contextlib.suppress(OSError):
            is_due = retries.is_due(subject, cause)
            if is_due:
                retries.note_attempt(subject)
        if is_due:
            node_attributes.write(live.host, FENCING_RETRY, f"{live.host.wall_clock():.0f}", timeout=TIMEOUT_S)
