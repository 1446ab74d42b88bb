"""End what holds up the stop of Pacemaker on this node. All timers may have stopped by then.

A guest that is blocked, not managed, or on a node in maintenance keeps its replicas up on all nodes: the order of
their stops cannot tell its own node from the others. So a node that leaves stops such a replica past the cluster.

Invariant: that is never a replica which is promoted, which a promoted peer reads from, or which is in maintenance.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kvmha.cluster.description import primary_role
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.reconcile.failed_migrations import lift_blocks
from kvmha.host import CommandError, Host
from kvmha.policy.drbd.replica import PRIMARY, Replica
from kvmha.tools import drbd
from kvmha.tools.pacemaker import crm_resource
from kvmha.tools.pacemaker.cib import Resource

INTERVAL_S = 15.0

STOP_TIMEOUT_S = 100.0


def follow_shutdown(host: Host, pid: int, say: Callable[[str], None]) -> None:
    """Lift blocks and stop replicas until Pacemaker's process has ended."""
    while all(host.cmdline(pid) for _ in host.poll(INTERVAL_S, 0.5)):
        with contextlib.suppress(CommandError, UserError):
            live = LiveCluster(host).read()
            if live.status.has_majority:
                lift_blocks(live, say)
                _stop_replicas(live, say)


def _stop_replicas(live: LiveCluster, say: Callable[[str], None]) -> None:
    host = live.host
    node = live.status.node(live.here)
    if node is None or not node.is_shutting_down:
        return
    for resource, guest in _list_kept_up(live):
        # The probe that follows would abort the transition of a migration.
        if is_needed(drbd.replica(host, resource.params["drbd_resource"])) or not LiveCluster(host).is_quiet():
            continue
        say(f"{resource.id}: stopping it here, as the cluster does not while it leaves {guest} alone")
        argv = crm_resource.force_argv(resource.id, "stop", live.here, STOP_TIMEOUT_S)
        try:
            host.run(*argv, timeout=2 * STOP_TIMEOUT_S)
        except CommandError as error:
            say(f"{resource.id}: cannot stop it: {error}")


def is_needed(replica: Replica | None) -> bool:
    """Tell whether a guest would lose its disk with this node's replica."""
    if replica is None:
        return False
    return replica.is_promoted or any(peer.role == PRIMARY and not peer.is_up_to_date for peer in replica.peers)


def _list_kept_up(live: LiveCluster) -> list[tuple[Resource, str]]:
    """Return this node's managed replicas whose guest the cluster leaves alone on other nodes, with that guest."""
    status = live.status
    guests = {}
    for name, disks in primary_role.list_ties(live.records).items():
        seen = status.resource(name)
        if seen is not None and seen.nodes and live.here not in seen.nodes and not seen.is_managed:
            guests.update(dict.fromkeys(disks, name))
    held = primary_role.list_held(live.records)
    own = {
        each.name.partition(":")[0]
        for each in status.resources
        if live.here in each.nodes and each.is_managed and each.pending in ("", "Monitoring")
    }
    replicas = (each for each in live.records.primitives() if each.id in own and held.get(each.parent) in guests)
    return [(each, guests[held[each.parent]]) for each in replicas]
