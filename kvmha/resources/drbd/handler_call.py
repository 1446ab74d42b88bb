"""A call of one of DRBD's handlers, and the names of its nodes."""

from __future__ import annotations

from kvmha.ocf.agent import Agent
from kvmha.resources.drbd import cluster_nodes, replica_state
from kvmha.resources.drbd.params import PARAMS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.ocf.report import Report


class HandlerCall(Agent):
    """One call of a handler, in the form that the agents' functions expect."""

    name = "drbd-fence-peer"
    shortdesc = longdesc = ""
    params = tuple(param for param in PARAMS if param.name in ("drbd_resource", "drbdconf", "node_map"))
    actions = ()

    @property
    def report(self) -> Report:
        """The log of this call, which is about a peer and not a resource's action."""
        return super().report.replace(action="", target=self.env.params.get("peer", ""))


def own_cluster_name(call: Agent) -> str:
    """Return the cluster's name for this node."""
    return cluster_name(call, replica_state.own_node_name(call))


def cluster_name(call: Agent, name: str) -> str:
    """Return the cluster's name for a node that DRBD calls ``name``."""
    return dict(cluster_nodes.parse_node_map(call.param("node_map"))).get(name, name)


def with_instance(call: HandlerCall, instance: str, params: Mapping[str, str]) -> HandlerCall:
    """Return the call as one of the resource in the cluster, with the names of nodes that it was given."""
    handler_params = {**call.env.params, "node_map": params.get("node_map", "")}
    new_call = HandlerCall(call.env.replace(instance=instance, params=handler_params), call.host)
    new_call.deadline = call.deadline
    return new_call


def peer_of(environ: Mapping[str, str]) -> str:
    """Return DRBD's name of the peer that a handler is called for, or nothing.

    drbdadm of 8.4 gives DRBD_PEER; DRBD 9 the number of the peer, and the names of all nodes by number.
    """
    number = environ.get("DRBD_PEER_NODE_ID", "")
    return environ.get(f"DRBD_NODE_ID_{number}", "") or environ.get("DRBD_PEER", "") or _only_peer(environ)


def _only_peer(environ: Mapping[str, str]) -> str:
    names = environ.get("DRBD_PEERS", "").split()
    return names[0] if len(names) == 1 else ""
