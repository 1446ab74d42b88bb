"""Promote a replica, if no peer may have newer data and no unreachable peer may be writing."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandFailed, Completed
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy import promotion
from kvmha.policy.replica import PRIMARY, Replica
from kvmha.resources.drbd import cluster_nodes, peer_notice, promotion_score, replica_state
from kvmha.tools import drbd
from kvmha.tools.drbd import commands

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from kvmha.ocf.agent import Agent
    from kvmha.resources.drbd.replica_state import ReplicaState

RETRY_INTERVAL = 0.2
"""Seconds between two attempts."""

FENCING_POLL = 1.0
"""Seconds more while a lost peer is not fenced yet."""

REFUSAL_LIMIT = 10.0
"""Seconds in which a reason against the promotion may go away: the cluster's view of a node is some moments old, and a
connection may just be coming up."""

RESERVE = 3.0
"""Seconds kept at the end for the recorded peer data and the score."""


def promote_replica(
    agent: Agent,
    *,
    beside: str = "",
    allow: Callable[[], object] | None = None,
    peer_patience: float = 0.0,
    is_trial: bool = False,
) -> ReplicaState:
    """Promote the replica, and return its state. Raises OcfError with the reason if that is refused or fails.

    ``peer_patience`` is how long a connected peer that is promoted may take to be demoted. A trial ends before DRBD is
    asked.
    """
    resource = replica_state.resource_name(agent)
    started_at = agent.host.now()
    is_single_primary = bool(beside)
    reason = ""
    while True:
        state = replica_state.gather_state(agent, resource, asks_cluster=True)
        if state is None:
            raise OcfError(codes.NOT_RUNNING, f"{resource}: cannot promote: the resource is down")
        # 8.4 calls a resource promoted as soon as one of its devices is.
        if state.replica.is_promoted and not reason:
            break
        if not is_single_primary and _promoted_peers(state.replica):
            is_single_primary = forbid_two_primaries(agent, resource)
        tried_at = agent.host.now()
        refusal = promotion_error(agent, state, beside)
        if is_trial and not refusal:
            return state
        if not refusal and not is_single_primary and any(not peer.agrees for peer in state.replica.peers):
            # The peer returns without that permission, and would not connect. No failover fails for it.
            with contextlib.suppress(CommandFailed):
                is_single_primary = forbid_two_primaries(agent, resource)
        reason = refusal or _try_promote(agent, state, beside)
        if not reason:
            continue
        # In an attempt of many seconds DRBD may have lost its peer, and learned that it is off: the next one succeeds.
        limit = max(REFUSAL_LIMIT, peer_patience if _promoted_peers(state.replica) else 0.0)
        if refusal and cluster_nodes.awaits_fencing(state.replica, state.nodes):
            # It is requested beside this action.
            started_at = agent.host.now()
            agent.host.sleep(min(FENCING_POLL, agent.time_left(RESERVE)))
        if tried_at - started_at >= limit or not agent.time_left(RESERVE):
            # With an outdated score the cluster would retry at once.
            promotion_score.update_score(agent, resource, state)
            _record_refusal(agent, state, reason)
            raise OcfError(codes.ERR_GENERIC, f"{resource}: cannot promote: {reason}")
        agent.host.sleep(RETRY_INTERVAL)
        if allow is not None and commands.TOO_MANY_PRIMARIES in reason:
            allow()
    if state.trouble:
        agent.report.log(f"{resource}: {state.trouble}", warning=True)
    promotion_score.update_score(agent, resource, peer_notice.update_notice(agent, resource, state))
    return state


def promotion_error(agent: Agent, state: ReplicaState, beside: str = "") -> str | None:
    """Return why the replica must not be promoted now, or None."""
    others = [name for name in _promoted_peers(state.replica) if name != beside]
    if beside and others:
        return f"{others[0]} is promoted as well"
    if not agent.values.get("stale_data_guard", True):
        return None
    has_quorum = state.words.get("quorum") == "yes"
    if state.why_unknown and not has_quorum:
        return state.why_unknown
    return promotion.why_not_promote(state.replica, state.known, state.nodes, has_quorum=has_quorum)


def _promoted_peers(replica: Replica) -> list[str]:
    """Return the peers that are promoted, as far as DRBD knows."""
    return [peer.name for peer in replica.peers if peer.role == PRIMARY and peer.agrees]


def forbid_two_primaries(agent: Agent, resource: str) -> bool:
    """Allow one primary only, and return true: an interrupted migration may have left the permission for two.

    The source of a migration gives it to both nodes, and only a node that acts in the migration has a mark of it.
    """
    shown = agent.host.run(*drbd.show_argv(resource), timeout=agent.time_left(RESERVE) + 0.2).out
    if drbd.parse_option(shown, "allow-two-primaries") == "yes":
        conf = str(agent.values.get("drbdconf") or commands.DEFAULT_CONFIGURATION)
        argv = commands.two_primaries_argv(resource, allowed=False, configuration=conf)
        agent.host.run(*argv, timeout=agent.time_left(RESERVE) + 0.2)
        agent.report.log(f"{resource}: one primary allowed again")
    return True


def _record_refusal(agent: Agent, state: ReplicaState, reason: str) -> None:
    """Write a refusal and its inputs to the journal, for kvmha decisions and kvmha replay; not one of DRBD itself."""
    if not agent.values.get("stale_data_guard", True):
        return
    inputs: dict[str, Any] = {
        "replica": state.replica,
        "known": state.known,
        "nodes": state.nodes,
        "has_quorum": state.words.get("quorum") == "yes",
    }
    if promotion.why_not_promote(**inputs) != reason:
        return
    from kvmha import decision_journal

    resource = replica_state.resource_name(agent)
    decision_journal.record(
        agent.host,
        "promote",
        inputs,
        reason,
        subject=f"promote {resource}",
        summary=f"not promoted: {reason}",
        guests=(agent.env.instance.partition(":")[0],),
    )


def _try_promote(agent: Agent, state: ReplicaState, beside: str) -> str:
    """Try to promote once; return the error if a retry may help. Raises OcfError if it cannot."""
    failure = _set_primary(agent, state.replica)
    lacks_data = failure is not None and failure.rc == commands.NO_CURRENT_DATA
    if lacks_data and state.known.accepted and _is_still_accepted(agent, beside):
        agent.report.log(f"{state.replica.resource}: promoting by force, as an administrator decided", warning=True)
        failure = _set_primary(agent, state.replica, force=True)
    if failure is None:
        return ""
    message = str(CommandFailed(failure))
    if failure.rc == commands.NO_CURRENT_DATA:
        promotion_score.update_score(agent, state.replica.resource, state)
        raise OcfError(codes.ERR_GENERIC, f"{state.replica.resource}: cannot promote: {message}")
    promoted = [name for name in _promoted_peers(state.replica) if name != beside]
    if promoted:
        # DRBD has checked that the peer is alive.
        return f"{promoted[0]} is promoted and answers: {message}"
    return message


def _set_primary(agent: Agent, replica: Replica, *, force: bool = False) -> Completed | None:
    """Make each device primary; return the first failure, or None."""
    for argv in commands.primary_argvs(replica, force=force):
        try:
            agent.host.run(*argv, timeout=agent.time_left(RESERVE) + 0.2)
        except CommandFailed as error:
            return error.done
    return None


def _is_still_accepted(agent: Agent, beside: str) -> bool:
    """Check again before force is used: DRBD has called its handler, and a peer may have come back meanwhile."""
    state = replica_state.gather_state(agent, replica_state.resource_name(agent), asks_cluster=True)
    return state is not None and bool(state.known.accepted) and promotion_error(agent, state, beside) is None
