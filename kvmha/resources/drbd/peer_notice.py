"""A node's notice about its replica, for the other nodes in case they lose its connection."""

from __future__ import annotations

from kvmha.policy.drbd.peer_data import LEFT
from kvmha.resources.drbd import cluster_nodes, replica_state

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent
    from kvmha.resources.drbd.replica_state import ReplicaState


def update_notice(agent: Agent, resource: str, state: ReplicaState) -> ReplicaState:
    """Write the notice if it has changed; return the replica's state with the notice recorded."""
    notice = replica_state.make_notice(state)
    if state.words.get("told", "") == notice:
        return state
    lock = replica_state.take_lock(agent, resource, "notice")
    try:
        if not cluster_nodes.send_notice(agent, resource, notice):
            return state
        replica_state.update_words(agent, resource, {"told": notice})
    finally:
        agent.host.unlock(lock)
    return state.replace(words={**state.words, "told": notice})


def final_notice(agent: Agent, resource: str, state: ReplicaState | None) -> str:
    """Return the notice for a replica that goes down, by its last state."""
    if state is None:
        return ""
    peers = [peer for peer in state.replica.peers if not peer.is_client]
    is_whole = state.replica.is_up_to_date and not state.replica.is_promoted
    if is_whole and peers and all(peer.is_up_to_date for peer in peers):
        return LEFT
    # If it was written without a peer, that is also true while it is down.
    return replica_state.make_notice(state)
