"""Gather what the table of ``peer_fencing`` needs, in one look at the cluster for all replicas that miss a peer."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.policy.drbd import peer_fencing, promotion
from kvmha.policy.drbd.peer_data import find_node_view, is_same_node
from kvmha.policy.drbd.replica import PRIMARY
from kvmha.resources.drbd import (
    cluster_nodes,
    dual_primary,
    held_mark,
    migrating_guest,
    peer_data_store,
    replica_state,
)
from kvmha.resources.drbd.handler_call import cluster_name, own_cluster_name, with_instance
from kvmha.tools import drbd
from kvmha.tools.pacemaker import crm_mon, promotion_constraints

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.policy.drbd.peer_data import NodeView
    from kvmha.policy.drbd.replica import Replica
    from kvmha.resources.drbd.fencing_queue import Request
    from kvmha.resources.drbd.handler_call import HandlerCall
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus
    from kvmha.tools.pacemaker.promotion_constraints import Constraints

QUERY_LIMIT = 20.0
"""Seconds for one command to the cluster, which may have to elect a coordinator first."""

PATIENCE = {"here": 0.375, "sent": 0.55, "unknown": 0.55, "absent": 0.75}
"""The part of a handler's time for which a promoted peer may take to step down, by where the guest is: from 45 s to 90.

The node with the guest comes first, also if DRBD has noticed the loss there one ping-int later.
"""


def query_limit(call: HandlerCall, limit: float = QUERY_LIMIT) -> float:
    """Return the seconds for one command."""
    return min(limit, call.time_left() + 1)


def gather_cases(call: HandlerCall, peer: str, requests: Sequence[Request]) -> list[Case]:
    """Return the state of each request, with its verdict. Raises CommandError, ValueError."""
    names = [request.resource for request in requests]
    xml = call.host.run(*promotion_constraints.query_argv(), timeout=query_limit(call)).out
    constraints = promotion_constraints.parse_each(xml, names)
    status = crm_mon.query(call.host, timeout=query_limit(call))
    replicas = read_replicas(call, peer, names)
    return [
        Case(call, peer, each, replicas.get(each.resource), constraints[each.resource], status) for each in requests
    ]


def read_replicas(call: HandlerCall, peer: str, names: Sequence[str]) -> dict[str, Replica]:
    """Return those of these replicas that are up, by name. Raises CommandError."""
    limit = query_limit(call, drbd.TIMEOUT)
    replicas: Sequence[Replica | None]
    if len(names) == 1:
        replicas = [drbd.replica(call.host, names[0], timeout=limit)]
    else:
        replicas = drbd.replicas(call.host, timeout=limit)
    return {each.resource: replica_state.with_peer_names(each, {"peer": peer}) for each in replicas if each}


class Case:
    """One replica that misses a peer, and the ``step`` that is due. Nodes have the cluster's names."""

    def __init__(
        self,
        call: HandlerCall,
        peer: str,
        request: Request,
        replica: Replica | None,
        constraints: Constraints,
        status: ClusterStatus | None,
    ) -> None:
        self.request = request
        self.resource = request.resource
        self.replica = replica
        self.holder = constraints.holder
        self.call = with_instance(call, self.holder.primitive, self.holder.params) if self.holder else call
        self.own_node = constraints.name_of(own_cluster_name(self.call))
        self.peer_node = constraints.name_of(cluster_name(self.call, peer))
        self.exclusion = constraints.between(self.own_node, self.peer_node)
        self.guest: migrating_guest.Place = "unknown"
        self._peer = peer
        self.is_held = self.holder is not None and self.holder.is_held
        self._account, self._why_unread = peer_data_store.try_to_read(call.host, self.resource)
        self._held_roles: dict[str, str] = {}
        self.node = self._gather_peer(status) if status else None
        self.step = self._decide(is_quorate=status is not None and status.is_quorate)

    def _gather_peer(self, status: ClusterStatus) -> NodeView | None:
        is_online = any(node.name == self.peer_node and node.is_online for node in status.nodes)
        if is_online and self._may_peer_hold_role():
            try:
                self._held_roles = cluster_nodes.query_held(self.call, self.resource)
            except CommandError:
                return None
        nodes = cluster_nodes.nodes_in_status(self.call, self.resource, status, self._held_roles)
        return find_node_view(self._peer, nodes)

    def _may_peer_hold_role(self) -> bool:
        """Tell whether a guest or a command may have promoted the peer, which takes a question for each replica."""
        if self.replica is None or not self.replica.is_promoted:
            return self.holder is None or self.is_held
        # Beside this one only a migration can have done so.
        was_promoted = bool(self._why_unread) or any(peer.role == PRIMARY for peer in self._account.peers)
        return self.is_held and (was_promoted or dual_primary.is_marked(self.call.host, self.resource))

    def _decide(self, *, is_quorate: bool) -> peer_fencing.PeerFencingStep:
        replica = self.replica
        is_excluded = self.exclusion is not None and self.exclusion.node == self.own_node
        has_rival = is_excluded or (self.node is not None and self.node.is_promoted)
        may_shoot = False
        if replica is not None and replica.is_promoted and has_rival:
            patience_s = 0.0
            # Only a holder of the role steps down.
            if self.is_held:
                self.guest = migrating_guest.locate(self.call.host, replica)
                patience_s = (self.request.deadline - self.request.started_at) * PATIENCE.get(self.guest, 1.0)
            may_shoot = self.call.host.now() - self.request.started_at >= patience_s
        peers = replica.peers if replica else ()
        return peer_fencing.decide_peer_fencing(
            replica,
            self.node,
            is_quorate=is_quorate,
            why_stale=self._why_unread or (promotion.why_stale(replica, self._account) if replica else None),
            excluded=is_excluded,
            may_shoot=may_shoot,
            was_promoted=self.request.is_promoted,
            is_connected=any(peer.agrees and is_same_node(peer.name, self._peer) for peer in peers),
            guest=self.guest,
            is_peer_source=self._held_roles.get(self.peer_node) == held_mark.MIGRATING,
        )
