"""Let a thin pool that is about to fill give way to one with room: its paused guests leave, and its replicas stop.

Otherwise the guests of other nodes would fill it by their replicas. ``replicas.catch_up`` ends the bans once there is
room.

Invariant: a replica is stopped only while another node has its current data and room, and never in a pool that is full
already, where the stop would hang and get the node fenced.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection

from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.actions.pools import drbd_resources, replica_bans
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.migration import balance
from kvmha.features.reconcile import departures
from kvmha.features.reconcile import triggers as on
from kvmha.host import CommandError
from kvmha.policy.cluster.holds import POOL_FULL
from kvmha.policy.disks.pool_state import name_first
from kvmha.policy.disks.pools import READY, PoolDisk
from kvmha.tools.block import thin_pools
from kvmha.tools.pacemaker import cib, consent
from kvmha.tools.pacemaker.cib import Element, pool_disks
from kvmha.tools.qemu import qemu_process


def stop_replicas(live: LiveCluster, place: str, say: Callable[[str], None]) -> bool:
    """Ban this node's replicas that other nodes write, in a thin pool; tell whether there were any.

    Raises CommandError.
    """
    host = live.host
    here = live.here
    node = live.status.node(here)
    if node is None or not consent.is_node_managed(live.records, node):
        return False
    replicas = DrbdNode(here, host, place).query_replicas()
    written = {
        name
        for name, replica in replicas.items()
        if not replica.is_promoted and any(peer.role == "Primary" for peer in replica.peers)
    }
    disks = [disk for disk in _list_disks(live, place) if disk.name in written]
    roomy = _list_nodes_with_room(live, place, disks)
    disks = [disk for disk in disks if any(drbd_resources.is_usable(live.status, disk.name, each) for each in roomy)]
    space = thin_pools.query_spaces(host, [place]).get(place)
    if not disks or space is None or space.is_full:
        return False
    names: list[str] = []

    def ban(root: Element) -> None:
        records = cib.read_records(root)
        whole = [disk for disk in disks if not replica_bans.read(records, disk)]
        names[:] = [disk.name for disk in whole]
        for disk in whole:
            replica_bans.write(root, disk, here, POOL_FULL)

    if not LiveCluster(host).edit_when_quiet(ban) or not names:
        return False
    say(f"{place}: nearly full, so the replicas of {name_first(names)} on {here} stop until there is free space")
    return True


@on.change_of(on.domains)
def move_paused_guest(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Migrate one guest that a pool has paused; the next run looks again. Tell if none is paused.

    The watch of its new node resumes it. Raises CommandError.
    """
    host = live.host
    guests = (guest for guest in list_guests_on(live, live.here) if guest.identity.name)
    paused = {guest.name: mark["pool"] for guest in guests if (mark := read_mark(guest))}
    if not paused or balance.cluster_errors(live):
        return not paused
    for name, place in paused.items():
        if not departures.is_due(host, name) or not consent.may_act(live.document, live.status, name):
            continue
        targets = _list_nodes_with_room(live, place, _list_disks(live, place))
        if not targets or not LiveCluster(host).is_quiet():
            continue
        reason = f"the thin pool {place} is nearly full"
        if departures.try_to_migrate(host, name, targets, reason, say, gain="free space", otherwise="stays paused"):
            stop_replicas(LiveCluster(host).read(), place, say)
            break
    return False


def read_mark(guest: GuestResource) -> dict[str, str]:
    """Return the note of a guest of this node that a pool has paused; empty for any other."""
    return qemu_process.parse_no_room_mark(qemu_process.read_status_xml(guest.host, guest.identity))


def _list_disks(live: LiveCluster, place: str) -> list[PoolDisk]:
    disks = pool_disks.read(live.records).values()
    return [disk for disk in disks if (disk.place, disk.state) == (place, READY) and live.here in disk.nodes]


def _list_nodes_with_room(live: LiveCluster, place: str, disks: Collection[PoolDisk]) -> list[str]:
    """Return the other nodes of these disks that are in service, and whose pool is not tight."""
    serving = {node.name for node in live.status.nodes if node.is_online and not node.is_standby}
    nodes = []
    for node in sorted({node for disk in disks for node in disk.nodes} & serving - {live.here}):
        with contextlib.suppress(CommandError):
            space = thin_pools.query_spaces(live.access.host_of(node), [place]).get(place)
            if space is not None and not space.is_tight:
                nodes.append(node)
    return nodes
