"""Have Pacemaker forget the stale entries in this node's history (tools/pacemaker/cib/stale_history).

Invariant: the repair ends. It writes to the CIB, which starts the next run, so an entry gets ATTEMPTS at most.
"""

from __future__ import annotations

import functools

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.cancelled_monitors import list_cancelled_remarks
from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.policy.guests.guest_state import CLEAN_SHUTDOWN
from kvmha.tools.pacemaker import cib, consent, ended_migrations, last_failures, node_clocks
from kvmha.tools.pacemaker.cib import Document, history_marks, holds, move_constraint, node_status, stale_history
from kvmha.tools.pacemaker.quiet_edit import apply_when_quiet

ATTEMPTS = 3
ATTEMPTS_FILE = ("history", "attempts")

RUNS_AGAIN_S = 60.0
"""After so long a guest's clean shutdown no longer counts. One that switches itself off at each boot has failed."""


@on.change_of(on.status)
def forget_migrations(live: LiveCluster) -> bool:
    """Forget the migrations away from this node; tell whether nothing is left to do. Raises CommandError."""
    host = live.host
    document = LiveCluster(host).document
    root = document.root

    def is_due(entry: stale_history.Entry) -> bool:
        return entry.node == live.here and consent.may_act(document, live.status, entry.resource)

    if not any(map(is_due, stale_history.list_ended_migrations(root))):
        return True
    # A command that moves guests is about to order the next move, and forgets them all at its end.
    moved = holds.list_moved(root)
    if any(move_constraint.moving_until(root, name) > node_clocks.read_latest(host) for name in moved):
        return False
    return ended_migrations.forget(host, is_due)


@on.change_of(*on.CLUSTER)
def clear_last_failures(host: Host, here: str) -> bool:
    """Clear the last failures of this node that are none; tell whether nothing is left to do. Raises CommandError."""
    document = LiveCluster(host).document
    entries = [entry for entry in stale_history.list_probe_copies(document.root) if entry.node == here]
    entries += list_cancelled_remarks(host, document, here)
    shutdowns = [pair for pair in stale_history.find_recovered(document.root, CLEAN_SHUTDOWN) if pair[0].node == here]
    entries += [entry for entry, start in shutdowns if abs(host.wall_clock() - start.at) >= RUNS_AGAIN_S]
    is_waiting = any(entry not in entries for entry, _start in shutdowns)
    noted = state_file.read(host, *ATTEMPTS_FILE) if entries else {}
    attempts = {entry.key: int(noted.get(entry.key, "0")) for entry in entries}
    failures = last_failures.LastFailures(host, cib.query_document, apply_when_quiet)
    due = failures.select_clearable(document, [entry for entry in entries if attempts[entry.key] < ATTEMPTS])
    if not due:
        # Right after a probe the monitor has yet to begin, which starts no run.
        is_done = _remove_leftovers(host, document, here) and not is_waiting
        return is_done and (not entries or LiveCluster(host, document).is_at_rest())
    if node_status.has_pending_action(document.root) or not LiveCluster(host).is_quiet():
        return False
    for entry in due:
        attempts[entry.key] += 1
    state_file.write(host, *ATTEMPTS_FILE, {key: str(count) for key, count in attempts.items()})
    failures.clear(document, due)
    return False


def _remove_leftovers(host: Host, document: Document, here: str) -> bool:
    """Remove the marks and counts of a repair that was killed; tell whether there were none."""
    if history_marks.find_all(document.root):
        remove_old = functools.partial(history_marks.remove_old, now=node_clocks.read_latest(host))
        LiveCluster(host).edit_when_quiet(remove_old)
        return False
    counts = [(node, name) for node, name in last_failures.list_counts(document.root) if node == here]
    if counts and LiveCluster(host).is_quiet():
        last_failures.remove_counts(host, counts)
    return not counts
