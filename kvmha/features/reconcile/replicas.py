"""See to this node's DRBD replicas: let them go on without an absent peer, and catch up after its own absence."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kvmha.actions.guest_data import removed_snapshots
from kvmha.actions.pools import lone_replica, replica_bans
from kvmha.actions.pools.live_pools import open_pools
from kvmha.actions.pools.repair import repair_node
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.retries import Retries
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.lock import HeldError
from kvmha.policy.drbd.replica import CONNECTED
from kvmha.tools import drbd
from kvmha.tools.pacemaker import consent
from kvmha.tools.pacemaker.cib import comparisons, pool_disks

MEND_AGAIN_S = 300.0
"""The pause after a failed attempt: meanwhile the guest has one replica."""


@on.change_of(*on.CLUSTER, on.drbd_peers)
def outdate_absent_peers(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Let the disks of stopped guests outlast a reboot of this node; tell whether none is left to see to."""
    host = live.host
    errors = []
    parted = lone_replica.list_parted(host, live.records)
    for name, peer in list(parted.items()):
        try:
            if lone_replica.outdate_peer(live, name, peer):
                say(f"{name}: marked the replica on {parted.pop(name)} as outdated, to go on without that node")
        except UserError as error:
            errors.append(str(error))
    if errors:
        raise UserError("; ".join(errors))
    return not parted


@on.change_of(*on.CLUSTER)
def remove_snapshots(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Remove the snapshots that were removed without this node; tell whether none is left. Raises CommandError."""
    ids = removed_snapshots.read(live.records, live.here)
    if ids and not LiveCluster(live.host).is_quiet():
        return False
    if ids:
        for name in removed_snapshots.remove(live.host, live.here, ids):
            say(f"snapshot {name} removed on {live.here} too")
    return True


@on.change_of(*on.CLUSTER, on.drbd_peers, on.thin_pools)
def catch_up(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Do to this node's replicas what was done without it; tell whether nothing waits. Raises as ``repair_node``."""
    records = live.records
    node = live.status.node(live.here)
    due = replica_bans.list_due(records, pool_disks.read(records).values())
    if not any(name == live.here for name, _words, _disk in due) or node is None:
        return True
    if node.is_standby or not consent.is_node_managed(records, node):
        return True
    if not node.is_online or not LiveCluster(live.host).is_quiet():
        return False
    try:
        return not repair_node(open_pools(live.host, say), live.here, is_background=True).waiting
    except HeldError:
        return False


@on.change_of(*on.CLUSTER, on.drbd_peers)
def continue_mends(live: LiveCluster, retries: Retries, say: Callable[[str], None]) -> bool:
    """Continue the dead mends that copy to this node; tell whether none is left. Raises UserError, CommandError."""
    marked = [name for name, last in comparisons.read(live.records).items() if last.mend_source not in ("", live.here)]
    node = live.status.node(live.here)
    if not marked or node is None or node.is_standby or not consent.is_node_managed(live.records, node):
        return True
    # Not at the top: this is rare, and each run would load the comparison of pages.
    from kvmha.actions.replication import mend

    is_done = True
    for disk in (each for name, each in pool_disks.read(live.records).items() if name in marked):
        replica = drbd.replica(live.host, disk.name) if live.here in disk.nodes else None
        if replica is None or any(peer.connection != CONNECTED for peer in replica.peers):
            continue
        is_done = False
        subject = f"mend of {disk.name}"
        retries.keep(subject)
        if mend.is_under_way(NodeAccess(live.host, live.here), disk) or not LiveCluster(live.host).is_quiet():
            continue
        if retries.is_due(subject, "", MEND_AGAIN_S):
            retries.note_attempt(subject)
            with contextlib.suppress(HeldError):
                mend.continue_mend(live.host, disk, say)
    return is_done
