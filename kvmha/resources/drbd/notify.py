"""Handle the cluster's notifications before and after it changes other replicas. No error here fails an action."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.ocf import codes, state_file
from kvmha.policy.drbd import peer_data
from kvmha.policy.drbd.dual_primary_rules import has_promoted_peer
from kvmha.policy.drbd.replica import STANDALONE
from kvmha.resources.drbd import peer_data_store, promotion_score, replica_state

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.ocf.agent import Agent
    from kvmha.resources.drbd.replica_state import ReplicaState

AFTER_FENCING = ("post-demote", "pre-stop", "post-stop")
"""What Pacemaker sends between the fencing of a promoted node and pre-promote, one after the other."""

TAKEOVER = "takes_over_from"
"""In the state file: the lost nodes whose role this one gets in the current transition. Each pre-demote sets it."""


def handle_notification(agent: Agent) -> int:
    """Handle one notification, and return success."""
    resource = replica_state.resource_name(agent)
    notification = agent.env.notification
    if _is_promoted_next(agent) and (
        notification == "pre-promote" or (notification in AFTER_FENCING and _is_takeover(agent, resource))
    ):
        # The promotion waits for this, and gathers the same state itself. A new score would abort the transition.
        return codes.SUCCESS
    try:
        if notification == "pre-demote" and _read_lost_nodes(agent, resource):
            replica_state.update_words(agent, resource, {TAKEOVER: ""})
        # Also for pre-stop, which may be the last chance to record that the peer has equal data, and is not promoted.
        state = replica_state.gather_state(agent, resource)
        if state is None:
            return codes.SUCCESS
        if notification == "pre-demote":
            _record_takeover(agent, resource, state)
        elif notification == "pre-promote":
            _record_promotion(agent, resource, state)
        elif notification == "pre-start" or (notification == "post-start" and not _is_split(agent, resource)):
            _forbid_two_primaries(agent, resource, state)
            _reconnect(agent, resource, state)
        if notification.startswith("post-"):
            promotion_score.update_score(agent, resource, state)
    except (CommandError, OSError) as error:
        agent.report.log(f"{resource}: notification {notification}: {error}", warning=True)
    return codes.SUCCESS


def _is_promoted_next(agent: Agent) -> bool:
    return list(agent.env.notified_nodes("promote")) == [agent.env.node]


def _record_takeover(agent: Agent, resource: str, state: ReplicaState) -> None:
    """Record that this replica takes over from lost nodes, if its data are current. They are fenced meanwhile.

    A node that is online may have gone on alone; the notification after its demotion has to find that out.
    """
    demoted = agent.env.notified_nodes("demote")
    if not demoted or not _is_promoted_next(agent) or not state.replica.is_up_to_date:
        return
    if not promotion_score.compute_score(agent, resource, state).value:
        return
    from kvmha.resources.drbd import cluster_nodes

    nodes = state.nodes or cluster_nodes.gather_nodes(agent, resource)
    views = [peer_data.find_node_view(name, nodes) for name in _drbd_names(agent, demoted)]
    if all(view is not None and not view.is_online for view in views):
        replica_state.update_words(agent, resource, {TAKEOVER: " ".join(demoted)})


def _is_takeover(agent: Agent, resource: str) -> bool:
    """Tell whether the cluster demotes and stops only the lost nodes from which this one takes over."""
    lost = _read_lost_nodes(agent, resource)
    return bool(lost) and set(agent.env.notified_nodes("demote")) == lost >= set(agent.env.notified_nodes("stop"))


def _read_lost_nodes(agent: Agent, resource: str) -> set[str]:
    return set(state_file.read(agent.host, replica_state.STATE_FILE, resource).get(TAKEOVER, "").split())


def _record_promotion(agent: Agent, resource: str, state: ReplicaState) -> None:
    """Record, before a disconnected peer is promoted, that it will have newer data from then on."""
    promoted = _drbd_names(agent, [name for name in agent.env.notified_nodes("promote") if name != agent.env.node])
    updated = peer_data.expect_promotions(state.known, state.replica, promoted, now=agent.host.wall_clock())
    if updated != state.known:
        peer_data_store.write(agent.host, resource, updated)


def _drbd_names(agent: Agent, nodes: Iterable[str]) -> tuple[str, ...]:
    from kvmha.resources.drbd import cluster_nodes

    return tuple(cluster_nodes.drbd_name(agent, node) for node in nodes)


def _is_split(agent: Agent, resource: str) -> bool:
    """Tell whether there is a split brain, which a person has to resolve before the two connect again."""
    from kvmha.resources.drbd import split_brain_mark

    return bool(split_brain_mark.split_peers(agent.host, resource))


def _forbid_two_primaries(agent: Agent, resource: str, state: ReplicaState) -> None:
    """Take back what the source of a migration has allowed here before it died: it returns without that permission.

    The two would not connect, and count as parted from then on.
    """
    if agent.env.notification == "pre-start" and any(not peer.agrees for peer in state.replica.peers):
        from kvmha.resources.drbd import dual_primary, promote

        if not has_promoted_peer(state.replica) and not dual_primary.awaits_guest(agent.host, resource):
            promote.forbid_two_primaries(agent, resource)


def _reconnect(agent: Agent, resource: str, state: ReplicaState) -> None:
    """Connect again to a peer that comes up, unless the two have to stay disconnected."""
    if state.replica.peers and all(peer.connection != STANDALONE for peer in state.replica.peers):
        return
    from kvmha.resources.drbd import before_resync
    from kvmha.tools.drbd import commands

    if before_resync.peers_to_keep_apart(agent, resource):
        return
    argv = commands.adjust_argv(resource, agent.param("drbdconf"))
    agent.host.run(*argv, timeout=agent.time_left(2.0) + 0.1)
