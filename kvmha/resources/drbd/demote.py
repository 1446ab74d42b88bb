"""Demote a replica, or name what holds it open."""

from __future__ import annotations

from kvmha.host import CommandFailed
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.drbd.replica import Replica
from kvmha.resources.drbd import openers, replica_state
from kvmha.tools.drbd import commands

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent

STEP = 0.3
"""Seconds between two attempts; a process may be about to close the device."""

RESERVE = 3.0
"""Seconds kept for the last step, and for naming what holds the device open."""


def demote_replica(agent: Agent, *, reserve: float = RESERVE) -> None:
    """Demote the replica, unless it is unpromoted or down already. Raises OcfError if that fails."""
    resource = replica_state.resource_name(agent)
    is_logged = False
    while True:
        replica = replica_state.read_replica(agent, resource)
        if replica is None or not replica.is_promoted:
            break
        trouble = set_secondary(agent, replica)
        if not trouble:
            continue
        opened_by = openers.describe_openers(agent, replica)
        if opened_by and not is_logged:
            agent.report.log(f"{resource}: cannot demote yet: {opened_by}", warning=True)
            is_logged = True
        openers.end_copies(agent, replica)
        if not agent.time_left(reserve):
            _force_secondary(agent, replica, opened_by or trouble)
            break
        agent.host.sleep(STEP)
    if replica is not None:
        # This records that the replica is unpromoted now.
        replica_state.gather_state(agent, resource)


def end_pending_promotion(agent: Agent, replica: Replica) -> None:
    """Demote a replica that is not promoted: the kernel goes on with a promotion whose command was killed.

    It makes one change of the role after the other, so this one comes last. Raises CommandTimeout.
    """
    set_secondary(agent, replica)


def set_secondary(agent: Agent, replica: Replica, *, force: bool = False) -> str:
    """Make each device secondary; return the kernel's error, if any."""
    for argv in commands.secondary_argvs(replica, force=force):
        try:
            agent.host.run(*argv, timeout=agent.time_left(1.0) + 0.2)
        except CommandFailed as error:
            return str(error)
    return ""


def _force_secondary(agent: Agent, replica: Replica, reason: str) -> None:
    """Demote by force, if the parameters allow it and the kernel can. Raises OcfError."""
    resource = replica.resource
    if not agent.values.get("force_demote"):
        raise OcfError(codes.ERR_GENERIC, f"{resource}: cannot demote: {reason}")
    if not commands.is_version_9(replica):
        raise OcfError(codes.ERR_GENERIC, f"{resource}: cannot demote, and DRBD 8.4 cannot force it: {reason}")
    agent.report.log(f"{resource}: demoting by force: {reason}", warning=True)
    trouble = set_secondary(agent, replica, force=True)
    if trouble:
        raise OcfError(codes.ERR_GENERIC, f"{resource}: cannot demote, not even by force: {trouble}; {reason}")
