"""Have Pacemaker forget migrations that have ended (cib/stale_history), by a refresh of the resource on the source.

Invariant: a refresh is made only while nothing migrates, and if the scheduler, asked without that history, disturbs
nothing. It would for a guest that has gone and come back; that one is unmanaged until the probe has answered.
"""

from __future__ import annotations

import functools
from collections.abc import Callable

from kvmha.host import Host
from kvmha.policy.cluster.booleans import is_true
from kvmha.tools.pacemaker import cib, crm_resource, crm_simulate, node_clocks
from kvmha.tools.pacemaker.cib import Document, Element, history_marks, node_status, simulated_events, stale_history
from kvmha.tools.pacemaker.cib.stale_history import Entry
from kvmha.tools.pacemaker.quiet_edit import apply_when_quiet, is_quiet

TIMEOUT_S = 30.0
INTERVAL_S = 0.5


def forget(host: Host, is_chosen: Callable[[Entry], bool]) -> bool:
    """Forget those that can be forgotten safely; False if the cluster is too busy now. Raises CommandError."""
    tried: list[Entry] = []
    while True:
        live = cib.query_document(host)
        ended = filter(is_chosen, stale_history.list_ended_migrations(live.root))
        entry = next((each for each in ended if each not in tried and _can_probe(live, each.node)), None)
        if entry is None:
            return True
        tried.append(entry)
        if node_status.has_pending_action(live.root) or not is_quiet(host, live) or not _forget(host, live, entry):
            return False


def _can_probe(live: Document, node: str) -> bool:
    """Tell whether a node is a member that stays. In maintenance, a guest that was stopped by hand would fail over."""
    permanent = next((each.attributes for each in live.records.nodes if each.name == node), {})
    attributes = {**permanent, **node_status.transient_attributes(live.root).get(node, {})}
    if is_true(attributes.get("maintenance", "")) or attributes.get("shutdown", "0") != "0":
        return False
    return live.root.find(f"status/node_state[@uname='{node}'][@join='member']") is not None


def _forget(host: Host, live: Document, entry: Entry) -> bool:
    root = live.copy_tree()
    simulated_events.clear_fail_counts(root, entry.node, entry.resource)
    # A refresh ends a ban by migration-threshold too.
    if cib.format_tree(root) != cib.format_tree(live.root) and _would_disturb(host, live, root):
        return True
    simulated_events.forget_history(root, entry.node, entry.resource)
    if not _would_disturb(host, live, root):
        # A migration may have been ordered while the scheduler was asked.
        return cib.query(host) == live.text and _refresh(host, entry)
    marks = history_marks.make_name(node_clocks.read_latest(host), host.name())
    unmanage = functools.partial(history_marks.unmanage, name=marks, resources=(entry.resource,))
    unmanage(root)
    if _would_disturb(host, live, root):
        return True
    try:
        return cib.query(host) == live.text and apply_when_quiet(host, unmanage) and _refresh(host, entry)
    finally:
        cib.apply_edit(host, functools.partial(history_marks.remove, name=marks))


def _would_disturb(host: Host, live: Document, root: Element) -> bool:
    return crm_simulate.adds_disruptions(host, live.text, crm_simulate.simulate(host, cib.format_tree(root)))


def _refresh(host: Host, entry: Entry) -> bool:
    """Refresh the resource on the entry's node, and tell whether its probe has answered."""
    crm_resource.refresh(host, entry.resource, node=entry.node, timeout=TIMEOUT_S, is_alone=True)
    for _ in host.poll(TIMEOUT_S, INTERVAL_S):
        entries = stale_history.list_entries(cib.query_document(host).root)
        own = [each for each in entries if (each.node, each.resource) == (entry.node, entry.resource)]
        if entry not in own and any(each.call > 0 for each in own):
            return True
    return False
