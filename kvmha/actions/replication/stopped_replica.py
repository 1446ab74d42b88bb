"""What a replica that is down would lose without its peers, by its metadata. Nothing is started or written."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from kvmha.actions.replication import last_equal
from kvmha.host import CommandError, Host
from kvmha.policy.drbd import data_loss, peer_data
from kvmha.policy.drbd.data_loss import DataLoss
from kvmha.policy.drbd.replica import INCONSISTENT, OUTDATED, UNKNOWN, UP_TO_DATE, Peer, PeerVolume, Replica, Volume
from kvmha.resources.drbd import peer_data_store
from kvmha.tools.drbd import configuration, generation
from kvmha.tools.drbd.generation import Generation

if TYPE_CHECKING:
    from kvmha.policy.drbd.replica import DiskState


def predict_losses(host: Host, resource: str, dead: Collection[str], *, conf: str) -> tuple[DataLoss, ...]:
    """Return what its agent will object to; nothing unless this node has the only replica beside the dead nodes."""
    try:
        configured = configuration.read(host, resource, conf)
    except CommandError:
        return ()
    own = configured.host(host.name())
    names = [each.name for each in configured.hosts if each is not own and not each.is_client]
    is_last = all(any(peer_data.is_same_node(name, node) for node in dead) for name in names)
    if own is None or own.is_client or not is_last:
        return ()
    connections = {name: f"{resource}:{name}" if len(configured.hosts) > 2 else resource for name in names}
    by_peer = {name: _read_generations(host, connection, conf) for name, connection in connections.items()}
    replica = _make_replica(resource, by_peer)
    went_on = any(each.base != generation.NO_GENERATION for volumes in by_peer.values() for each in volumes)
    known = peer_data_store.read(host, resource)
    if not went_on:
        known = peer_data.without_generation(known)
    now = host.wall_clock()
    nodes = tuple(peer_data.NodeView(name=name, is_online=False) for name in names)
    known = peer_data.update_knowledge(known, replica, life="next", now=now, nodes=nodes, went_on=went_on)
    return data_loss.find_data_losses(replica, known, nodes, now=now, equal_at=last_equal.read(host).get(resource))


def _read_generations(host: Host, connection: str, conf: str) -> tuple[Generation, ...]:
    """Return none if the metadata cannot be read: then nothing says that the peer is behind."""
    try:
        return generation.read(host, connection, configuration=conf)
    except CommandError:
        return ()


def _make_replica(resource: str, by_peer: dict[str, tuple[Generation, ...]]) -> Replica:
    """Return the replica as it comes up alone."""
    own = next(iter(by_peer.values()), ())
    volumes = tuple(Volume(number=number, minor=0, disk=_name_disk(each)) for number, each in enumerate(own))
    peers = tuple(_make_peer(name, generations) for name, generations in by_peer.items())
    return Replica(resource=resource, role="Secondary", volumes=volumes, peers=peers)


def _make_peer(name: str, generations: tuple[Generation, ...]) -> Peer:
    disks: list[DiskState] = [OUTDATED if each.is_peer_outdated else UNKNOWN for each in generations]
    volumes = tuple(PeerVolume(number=number, disk=disk) for number, disk in enumerate(disks))
    return Peer(name=name, connection="Connecting", volumes=volumes)


def _name_disk(volume: Generation) -> DiskState:
    if not volume.is_consistent:
        return INCONSISTENT
    return UP_TO_DATE if volume.was_up_to_date else OUTDATED
