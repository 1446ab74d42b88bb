"""See to this node's DRBD replicas: let them go on without an absent peer, and catch up after its own absence."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.guest_data import removed_snapshots
from kvmha.actions.pools import lone_replica, replica_bans
from kvmha.actions.pools.live_pools import open_pools
from kvmha.actions.pools.repair import repair_node
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.nodes.lock import HeldError
from kvmha.tools.pacemaker import consent
from kvmha.tools.pacemaker.cib import pool_disks


def outdate_absent_peers(context: MigrationContext, say: Callable[[str], None]) -> bool:
    """Let the disks of stopped guests outlast a reboot of this node; tell whether none is left to see to."""
    host = context.host
    errors = []
    parted = lone_replica.list_parted(host, context.records)
    for name, peer in list(parted.items()):
        try:
            if lone_replica.outdate_peer(context, name, peer):
                say(f"{name}: marked the replica on {parted.pop(name)} as outdated, to go on without that node")
        except UserError as error:
            errors.append(str(error))
    if errors:
        raise UserError("; ".join(errors))
    return not parted


def remove_snapshots(context: MigrationContext, say: Callable[[str], None]) -> bool:
    """Remove the snapshots that were removed without this node; tell whether none is left. Raises CommandError."""
    ids = removed_snapshots.read(context.records, context.here)
    if ids and not LiveCluster(context.host).is_quiet():
        return False
    if ids:
        for name in removed_snapshots.remove(context.host, context.here, ids):
            say(f"snapshot {name} removed on {context.here} too")
    return True


def catch_up(context: MigrationContext, say: Callable[[str], None]) -> bool:
    """Do to this node's replicas what was done without it; tell whether nothing waits. Raises as ``repair_node``."""
    live = context.records
    node = context.status.node(context.here)
    due = replica_bans.list_due(live, pool_disks.read(live).values())
    if not any(name == context.here for name, _words, _disk in due) or node is None:
        return True
    if node.is_standby or not consent.is_node_managed(live, node):
        return True
    if not node.is_online or not LiveCluster(context.host).is_quiet():
        return False
    try:
        return not repair_node(open_pools(context.host, say), context.here, is_background=True).waiting
    except HeldError:
        return False
