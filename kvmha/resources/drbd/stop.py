"""Stop a replica. This succeeds only once the kernel has no such resource."""

from __future__ import annotations

from kvmha import HELD_MARKS
from kvmha.host import CommandError, CommandFailed
from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import OcfError
from kvmha.policy.drbd.replica import PRIMARY
from kvmha.resources.drbd import (
    cluster_nodes,
    demote,
    openers,
    peer_data_store,
    peer_notice,
    promotion_score,
    replica_state,
)
from kvmha.tools.drbd import commands

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent
    from kvmha.policy.drbd.replica import Replica

RETRY_INTERVAL = 0.5
"""Seconds between two attempts."""

RESERVE = 3.0
"""Seconds kept at the end to find what holds the device open."""

LEAVE_S = 15.0
"""The last seconds of a stop, in which a peer that needs this replica is no longer waited for."""


def stop_replica(agent: Agent) -> int:
    """Demote the replica if it is promoted, take the resource down, and delete its score."""
    resource = replica_state.resource_name(agent)
    if replica_state.read_replica(agent, resource) is None:
        _clean_up(agent, resource, notice=_last_notice(agent, resource), was_up=False)
        return codes.SUCCESS
    demote.demote_replica(agent, reserve=RESERVE + 2.0)
    notice = peer_notice.final_notice(agent, resource, _gather_last_state(agent, resource))
    trouble = ""
    while True:
        trouble = _take_down(agent, resource) or trouble
        replica = replica_state.read_replica(agent, resource)
        if replica is None:
            break
        if not agent.time_left(RESERVE):
            raise OcfError(codes.ERR_GENERIC, _why_still_up(agent, resource, replica, trouble))
        if not agent.time_left(LEAVE_S):
            _leave_dependent_peer(agent, replica)
        agent.host.sleep(RETRY_INTERVAL)
    _clean_up(agent, resource, notice=notice, was_up=True)
    peer_data_store.wait_for_disk(agent.host, resource, agent.time_left(RESERVE))
    return codes.SUCCESS


def _gather_last_state(agent: Agent, resource: str) -> replica_state.ReplicaState | None:
    try:
        return replica_state.gather_state(agent, resource)
    except CommandError as error:
        agent.report.log(f"{resource}: {error}", warning=True)
        return None


def _take_down(agent: Agent, resource: str) -> str:
    """Take the resource down in the kernel; return the error, if any."""
    try:
        agent.host.run(*commands.down_argv(resource), timeout=agent.time_left(RESERVE) + 0.1)
    except CommandFailed as error:
        return str(error)
    return ""


def _leave_dependent_peer(agent: Agent, replica: Replica) -> None:
    """Disconnect by force from a promoted peer that has no current data of its own, and so refuses to part.

    It would lose them by the fencing after a failed stop too, which ends the guests of this node as well.
    """
    if not any(peer.role == PRIMARY and not peer.is_up_to_date for peer in replica.peers):
        return
    agent.report.log(f"{replica.resource}: stopping, although a promoted peer needs this node's data", warning=True)
    argv = commands.disconnect_argv(replica.resource, agent.param("drbdconf"), force=True)
    try:
        agent.host.run(*argv, timeout=agent.time_left(RESERVE) + 0.1)
    except CommandError as error:
        agent.report.log(f"{replica.resource}: {error}", warning=True)


def _why_still_up(agent: Agent, resource: str, replica: Replica, trouble: str) -> str:
    opened_by = openers.describe_openers(agent, replica)
    return f"{resource}: still up: {trouble or 'drbdsetup down had no effect'}{f'; {opened_by}' if opened_by else ''}"


def _last_notice(agent: Agent, resource: str) -> str:
    return state_file.read(agent.host, replica_state.STATE_FILE, resource).get("told", "")


def _remove_kept_mark(agent: Agent, resource: str) -> None:
    """Remove a mark that a command's lock has kept: the peers would take their replicas for old."""
    from kvmha.resources.drbd import held_mark

    try:
        if held_mark.is_marked(agent.host, resource):
            held_mark.remove(agent, resource)
    except (CommandError, OSError) as error:
        agent.report.log(f"{resource}: {error}", warning=True)


def _clean_up(agent: Agent, resource: str, *, notice: str, was_up: bool) -> None:
    """Delete the score, and keep only the notice for the other nodes about a replica that is down."""
    if agent.host.exists(state_file.path(HELD_MARKS, resource)):
        from kvmha.resources.drbd.held_role import HeldRole

        HeldRole(agent.host, resource, agent.env, timeout=agent.time_left() / 2).release(wait=0.0)
        _remove_kept_mark(agent, resource)
    stored_values = state_file.read(agent.host, replica_state.STATE_FILE, resource)
    # The score of a replica that was up may not have been recorded.
    if was_up or stored_values.get("score"):
        promotion_score.delete_score(agent, resource)
    if not stored_values.get("score"):
        promotion_score.report_failed_start(agent, resource)
    last_notice = stored_values.get("told", "")
    if notice != last_notice and cluster_nodes.send_notice(agent, resource, notice):
        last_notice = notice
    if last_notice:
        replica_state.update_words(agent, resource, {**dict.fromkeys(stored_values, ""), "told": last_notice})
    else:
        state_file.discard(agent.host, replica_state.STATE_FILE, resource)
