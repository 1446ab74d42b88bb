"""Have this node's replicas catch up one at a time, by the priority of their guests. So DRBD's rates are the link's.

The order is set in the kernel, which goes on to the next disk by itself, and only among the devices that receive.
A device also waits for one that its peer has paused (_drbd_may_sync_now in drbd_worker.c), so two nodes with lasting
orders that differ would wait for each other for ever.

Invariant: none waits for one that has stalled, or that somebody has paused. Those are in no order.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from kvmha.cluster.description import primary_role
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.stalled_resyncs import StalledResyncs
from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.policy.cluster.cluster_snapshot import parse_score
from kvmha.tools import drbd
from kvmha.tools.drbd import resyncs
from kvmha.tools.drbd.resyncs import Resync
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT

STATE_FILE = ("resyncs", "order")
"""By each minor number that is in the order, the one that it waits for."""


@on.change_of(on.drbd_peers)
def order_resyncs(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Keep that order, and see to what has stalled; tell whether nothing is received. Raises CommandError, OSError."""
    receiving = _list_receiving(live)
    stalls = StalledResyncs(live, say)
    stalled = stalls.find(receiving)
    try:
        _set_order(live.host, [each for each in receiving if each not in stalled and not each.paused_by], say)
    finally:
        stalls.handle(stalled)
    return not receiving and stalls.is_done


def _set_order(host: Host, queue: list[Resync], say: Callable[[str], None]) -> None:
    """Have each of these devices wait for the one before, and take the order back from all others."""
    noted = state_file.read(host, *STATE_FILE)
    # An order in DRBD's configuration is the administrator's.
    if len(queue) < 2 or any(resyncs.has_order(host, each.resource) for each in queue if str(each.minor) not in noted):
        queue = []
    minors = [each.minor for each in queue]
    wanted = {str(minor): str(after) for minor, after in zip(minors, (resyncs.NO_MINOR, *minors))}
    # drbdadm adjust removes the option.
    is_kept = all(each.is_paused for each in queue[1:])
    if wanted == noted and is_kept:
        return
    changed = {minor: after for minor, after in wanted.items() if not is_kept or noted.get(minor) != after}
    state_file.write(host, *STATE_FILE, {**noted, **dict.fromkeys(changed, "unknown")})
    for minor in sorted(noted.keys() - wanted.keys()):
        # A device that is down or detached refuses, and has lost the option.
        host.run(*resyncs.order_argv(int(minor), resyncs.NO_MINOR), timeout=drbd.TIMEOUT, ok=None)
    # From the first one on, so that no step closes a circle.
    for minor, after in changed.items():
        host.run(*resyncs.order_argv(int(minor), int(after)), timeout=drbd.TIMEOUT)
    state_file.write(host, *STATE_FILE, wanted)
    if wanted.keys() - noted.keys():
        say(f"replicas catch up in this order: {', '.join(each.resource for each in queue)}")


def _list_receiving(live: LiveCluster) -> list[Resync]:
    """Return the devices that receive: those of running guests first, then by priority, then the quickest guest."""
    records = live.records
    own = {each.params.get("drbd_resource") for each in records.primitives() if each.agent == DRBD_AGENT}
    if not own:
        return []
    # Of two sources, one is paused.
    paused_first = sorted(resyncs.query(live.host), key=lambda each: not each.is_paused)
    receiving = {each.minor: each for each in paused_first if each.is_target and each.resource in own}
    guests = {disk: guest for guest, disks in primary_role.list_ties(records).items() for disk in disks}
    remaining: Counter[str] = Counter()
    for each in receiving.values():
        remaining[guests.get(each.resource, "")] += each.remaining_kib

    def rank(resync: Resync) -> tuple[bool, int, int, str, int]:
        name = guests.get(resync.resource, "")
        resource = records.resource(name)
        priority = parse_score(records.effective(resource).meta.get("priority", "0")) if resource else 0
        return not live.status.nodes_of(name), -(priority or 0), remaining[name], name, resync.minor

    return sorted(receiving.values(), key=rank)
