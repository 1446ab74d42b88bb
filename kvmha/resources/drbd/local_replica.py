"""This node's replicas as people ask for them: with their data's generations, and with the names of their peers."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.drbd.peer_data import BEHIND, PARTED, PeerDataAccount
from kvmha.policy.drbd.redundancy import Redundancy, judge_redundancy
from kvmha.policy.drbd.replica import Replica
from kvmha.policy.drbd.split_brain import SplitReplica
from kvmha.resources.drbd import peer_data_store, split_brain_mark
from kvmha.tools import drbd
from kvmha.tools.drbd import commands, configuration, generation
from kvmha.tools.pacemaker import promotion_constraints

QUERY_TIMEOUT_S = 20.0
"""Seconds for this node's kernel: the node may be busy booting."""

CLUSTER_TIMEOUT_S = 10.0
"""Seconds for a query of the cluster's configuration."""


class LocalReplica:
    """This node's replica, with what else the verbs need of it."""

    def __init__(self, host: Host, resource: str) -> None:
        replica = drbd.replica(host, resource, timeout=QUERY_TIMEOUT_S, statistics=True)
        if replica is None:
            raise not_up_error(host, resource)
        self.host = host
        self.resource = resource
        self.node, peers, self.clients = _read_names(host, resource)
        self.peers = peers or tuple(peer.name for peer in replica.peers)
        self.known = peer_data_store.read(host, resource)
        self.replica = with_peer_name(replica, self.peers)

    @property
    def side(self) -> SplitReplica:
        """This node's replica as its peers read it."""
        replica = self.replica
        stored = self.known
        changed_kib = [
            sum(volume.out_of_sync_kib or 0 for volume in peer.volumes)
            for peer in replica.peers
            if any(volume.out_of_sync_kib is not None for volume in peer.volumes)
        ]
        names = [f"{self.resource}:{peer}" for peer in self.peers] if len(self.peers) > 1 else [self.resource]
        by_peer = [_generations(self.host, name) for name in names]
        # Only the base differs between peers, and is none for those that have missed nothing.
        generations = [max(volume, key=lambda item: item.base) for volume in zip(*by_peer)]
        states = {peer.name: peer.connection for peer in replica.peers}
        lost = [peer.lost for peer in stored.peers if peer.lost]
        is_known = stored.role == replica.role and stored.since
        has_generation = any(item.base != generation.NO_GENERATION for item in generations)
        return SplitReplica(
            node=self.node,
            resource=self.resource,
            role=replica.role,
            disks=tuple(volume.disk for volume in replica.volumes),
            peers=self.peers,
            connections=tuple(map(states.__getitem__, self.peers if {*self.peers} == {*states} else states)),
            current=tuple(item.current for item in generations),
            base=tuple(item.base for item in generations),
            changed_kib=max(changed_kib, default=None),
            promoted_at=stored.since if is_known and _was_ever_promoted(replica, stored) else None,
            is_promoted_last=any(item.was_promoted for item in generations),
            parted_at=min(lost) if lost else None,
            excluded=_excluded_nodes(self.host, self.resource),
            went_on=any(item.standing in (BEHIND, PARTED) for item in stored.peers)
            and (has_generation or split_brain_mark.is_kept_apart(self.host, self.resource)),
            peer_bases=tuple(" ".join(item.base for item in each) for each in by_peer) if len(by_peer) > 1 else (),
        )


def local_replicas(host: Host) -> tuple[Replica, ...]:
    """Return all resources of this node, without loading DRBD to ask it. Raises CommandError."""
    return drbd.replicas(host, timeout=QUERY_TIMEOUT_S) if host.may_exist(drbd.LOADED) else ()


def gather_redundancies(host: Host) -> tuple[Redundancy, ...]:
    """Return the redundancy of each resource of this node. Raises CommandError."""
    replicas = [LocalReplica(host, replica.resource).replica for replica in local_replicas(host)]
    return tuple(judge_redundancy(local, split=split_brain_mark.unmet_peers(host, local)) for local in replicas)


def with_peer_name(replica: Replica, peers: tuple[str, ...]) -> Replica:
    """Return the replica with the peer's name, which DRBD 8.4 does not report."""
    if len(replica.peers) != 1 or len(peers) != 1:
        return replica
    return replica.replace(peers=(replica.peers[0].replace(name=peers[0]),))


def not_up_error(host: Host, resource: str) -> UserError:
    """Return the error for a resource that is not up on this node."""
    try:
        names = ", ".join(replica.resource for replica in local_replicas(host)) or "none"
    except CommandError as error:
        return UserError(f"DRBD: no answer on this node: {error}")
    return UserError(f"DRBD resource not up on this node: {resource} (up: {names}; drbdadm up brings it up)")


def _read_names(host: Host, resource: str) -> tuple[str, tuple[str, ...], tuple[str, ...]]:
    """Return the name by which the peers know this node, their names, and those of the ones without a disk."""
    name = host.name()
    try:
        configured = configuration.read(host, resource, commands.DEFAULT_CONFIGURATION)
    except CommandError:
        return name, (), ()
    own = configured.host(name)
    clients = tuple(peer.name for peer in configured.hosts if peer.is_client and peer is not own)
    return own.name if own is not None else name, configured.peers_of(name), clients


def _generations(host: Host, resource: str) -> tuple[generation.Generation, ...]:
    try:
        return generation.read(host, resource)
    except CommandError:
        return ()


def _excluded_nodes(host: Host, resource: str) -> tuple[str, ...]:
    try:
        return tuple(
            exclusion.node
            for exclusion in promotion_constraints.read(host, resource, timeout=CLUSTER_TIMEOUT_S).exclusions
        )
    except (CommandError, ValueError):
        # A node without a cluster has nobody excluded.
        return ()


def _was_ever_promoted(replica: Replica, stored: PeerDataAccount) -> bool:
    return replica.is_promoted or stored.role == "Secondary"
