"""DRBD's handlers fence-peer, for a promoted node that has lost a peer, and unfence-peer, for its return.

Invariant: DRBD is told that the peer is fenced only if the peer is powered off, or itself has the constraint that keeps
it from promotion, or has no disk. Until then the I/O stays suspended, and the handler ends in its time.

DRBD 8.4 calls ``unfence-peer`` on the node that fenced and ``after-resync-target`` on the one that was behind (seen
with 8.4.11); DRBD 9 calls ``unfence-peer``, and nothing when a peer without a disk is back (seen with 9.2.16). One
program serves all of them, and any of them may be called twice.
"""

from __future__ import annotations

import os
import sys

from kvmha.host import CommandError, CommandFailed, Host
from kvmha.ocf.agent import Agent
from kvmha.ocf.env import OcfEnv
from kvmha.policy import dual_primary_rules, peer_fencing, promotion
from kvmha.policy.peer_data import find_node_view, is_same_node
from kvmha.policy.peer_fencing import CONSTRAIN, FENCE_PEER, FENCED, GIVE_UP, HANDLER_ERROR, OUTDATED, PeerFencingStep
from kvmha.resources.drbd import (
    cluster_nodes,
    dual_primary,
    held_mark,
    openers,
    peer_data_store,
    replica_state,
    unfence_peer,
)
from kvmha.resources.drbd.params import PARAMS
from kvmha.tools import drbd
from kvmha.tools.drbd import commands
from kvmha.tools.pacemaker import crm_mon, promotion_constraints, stonith_admin

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import NoReturn

    from kvmha.ocf.report import Report
    from kvmha.policy.peer_data import NodeView
    from kvmha.policy.replica import Replica
    from kvmha.tools.pacemaker.promotion_constraints import Constraints

TIMEOUT = 120.0
"""Seconds for the peer's fencing; more than a cluster's stonith-timeout, which is 60 s by default."""

PROMOTION_LIMIT = 20.0
"""Seconds for a node that is about to be promoted: its drbdadm waits in the kernel for the handler and cannot be killed
(seen with 8.4.11), and the agent has looked at the cluster before it asked.
"""

QUERY_LIMIT = 20.0
"""Seconds for one command to the cluster, which may have to elect a coordinator first."""

ANSWER_LIMIT = 10.0
"""Seconds for a peer's answer through the cluster, which usually takes a tenth of a second."""

RESUME_LIMIT = 10.0
"""Seconds for the single check of a monitor that finds the I/O suspended."""

RESUME_RESERVE = 2.0
"""Seconds of that monitor which the check leaves: its commands may each take a second more."""

POLL = 0.5
"""Seconds between two checks of the cluster."""

GUESTLESS_DELAY = 15.0
"""Seconds for which, in a migration, the node without the guest lets the other one fence first."""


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


def fence(call: HandlerCall, peer: str, *, may_wait: bool = True, just_read: Constraints | None = None) -> int:
    """Exclude or fence a disconnected peer, and return the handler's exit code.

    ``just_read`` spares the first query of the configuration: the I/O, or a promotion, waits for each command.
    """
    resource = replica_state.resource_name(call)
    started_at = call.host.now()
    logged_reason = ""
    while True:
        verdict, constraints, is_promoted = _judge(call, resource, peer, just_read, waited=call.host.now() - started_at)
        just_read = None
        if not is_promoted:
            call.deadline = min(call.deadline, started_at + PROMOTION_LIMIT)
        if verdict.reason != logged_reason:
            logged_reason = verdict.reason
            call.report.log(f"{resource}: {peer} is not connected: {logged_reason}", warning=True)
        if (
            verdict.act == CONSTRAIN
            and constraints is not None
            and _exclude(call, resource, constraints, peer, verdict.code)
        ):
            _record_behind(call, resource, peer)
            return verdict.code
        # The constraint comes first: of two nodes that would fence each other, only the one that has written it does.
        if (
            verdict.act == FENCE_PEER
            and may_wait
            and constraints is not None
            and _write_constraint(call, resource, constraints, peer)
        ):
            _fence_node(call, constraints.name_of(cluster_name(call, peer)))
        if verdict.act == GIVE_UP or call.time_left(POLL) <= 0 or not may_wait:
            return verdict.code if verdict.act == GIVE_UP else HANDLER_ERROR
        call.host.sleep(POLL)


def _judge(
    call: HandlerCall, resource: str, peer: str, just_read: Constraints | None, *, waited: float
) -> tuple[PeerFencingStep, Constraints | None, bool]:
    """Return the verdict on a peer, the constraints, and whether this node is promoted."""
    replica = None
    try:
        replica = _read_replica(call, resource)
        constraints = just_read or promotion_constraints.read(
            call.host, resource, timeout=min(QUERY_LIMIT, call.time_left() + 1)
        )
        node, is_quorate = _gather_peer(call, resource, peer, constraints)
    except (CommandError, ValueError) as error:
        is_promoted = replica is None or replica.is_promoted
        return PeerFencingStep(act=peer_fencing.WAIT, code=HANDLER_ERROR, reason=str(error)), None, is_promoted
    own_node, peer_node = constraints.name_of(own_cluster_name(call)), constraints.name_of(cluster_name(call, peer))
    exclusion = constraints.between(own_node, peer_node)
    if node is not None and peer_node in constraints.leaving:
        node = node.replace(is_promoted=True)
    verdict = peer_fencing.decide_peer_fencing(
        replica,
        node,
        is_quorate=is_quorate,
        why_stale=promotion.why_stale(replica, peer_data_store.read(call.host, resource)) if replica else None,
        excluded=exclusion is not None and exclusion.node == own_node,
        may_shoot=waited > GUESTLESS_DELAY or _has_guest(call, resource, replica),
    )
    return verdict, constraints, replica is None or replica.is_promoted


def _has_guest(call: HandlerCall, resource: str, replica: Replica | None) -> bool:
    """Tell whether a migrating guest is on this node; without a migration both nodes count as having it.

    On the source the device is in use until the guest has arrived.
    """
    side = dual_primary.migration_side(call.host, resource)
    if side == dual_primary_rules.SOURCE and replica is not None:
        if held_mark.is_marked(call.host, resource):
            # Something else that has it open keeps such a replica promoted after the guest has left.
            return openers.has_guest(call.host, replica)
        return bool(openers.describe_openers(call, replica))
    return side != dual_primary_rules.TARGET


def _read_replica(call: HandlerCall, resource: str) -> Replica | None:
    replica = drbd.replica(call.host, resource, timeout=drbd.TIMEOUT)
    return (
        None if replica is None else replica_state.with_peer_names(replica, {"peer": call.env.params.get("peer", "")})
    )


def _gather_peer(call: HandlerCall, resource: str, peer: str, constraints: Constraints) -> tuple[NodeView | None, bool]:
    status = crm_mon.query(call.host, timeout=min(QUERY_LIMIT, call.time_left() + 1))
    if status is None:
        return None, False
    asker = (
        call
        if constraints.holder is None
        else with_instance(call, constraints.holder.primitive, constraints.holder.params)
    )
    return find_node_view(peer, cluster_nodes.nodes_in_status(asker, resource, status)), status.is_quorate


def _exclude(call: HandlerCall, resource: str, constraints: Constraints, peer: str, code: int) -> bool:
    """Exclude the peer from promotion; tell whether it is excluded. A peer that is off need not confirm it."""
    return _write_constraint(call, resource, constraints, peer) and (
        code == FENCED or _has_peer_constraint(call, resource, constraints, peer)
    )


def _write_constraint(call: HandlerCall, resource: str, constraints: Constraints, peer: str) -> bool:
    """Write the constraint to the cluster's configuration; tell whether it was there already."""
    own_node, peer_node = constraints.name_of(own_cluster_name(call)), constraints.name_of(cluster_name(call, peer))
    if constraints.between(own_node, peer_node) is not None:
        return True
    if constraints.holder is None:
        call.report.log(f"{resource}: no clone of it in the cluster", warning=True)
        return False
    # The mark comes first: the monitor does not look for a constraint without one.
    unfence_peer.write_mark(call.host, resource)
    xml = promotion_constraints.exclusion_xml(resource, constraints.holder, own=own_node, peer=peer_node)
    try:
        call.host.run(*promotion_constraints.create_argv(xml), timeout=min(QUERY_LIMIT, call.time_left() + 1))
    except CommandFailed as error:
        if error.done.rc not in promotion_constraints.ALREADY_EXISTS:
            call.report.log(f"{resource}: {error}", warning=True)
        # If the peer was first the next look shows it.
        return False
    except CommandError as error:
        call.report.log(f"{resource}: {error}", warning=True)
        return False
    call.report.log(f"{resource}: {peer_node} must not be promoted until it has this node's data")
    return True


def _has_peer_constraint(call: HandlerCall, resource: str, constraints: Constraints, peer: str) -> bool:
    """Tell whether the peer's own copy of the configuration has the constraint.

    DRBD notices a cut sooner than the cluster. Where that has lost the peer as well, the constraint is written on this
    side alone, and the peer may have this node fenced and be promoted.
    """
    own_node, peer_node = constraints.name_of(own_cluster_name(call)), constraints.name_of(cluster_name(call, peer))
    try:
        peer_copy = call.host.run(
            *promotion_constraints.query_node_argv(peer_node), timeout=min(ANSWER_LIMIT, call.time_left() + 1)
        ).out
    except CommandError as error:
        call.report.log(
            f"{resource}: {peer_node} has not confirmed the constraint against its promotion: {error}", warning=True
        )
        return False
    return f'id="{promotion_constraints.exclusion_id(resource, own_node, peer_node)}"' in peer_copy


def _fence_node(call: HandlerCall, node: str) -> None:
    """Fence the peer; the next check shows whether it worked."""
    call.report.log(f"fencing {node}", warning=True)
    try:
        call.host.run(*stonith_admin.reboot_argv(node), timeout=max(call.time_left() - POLL, 1.0))
    except CommandError as error:
        call.report.log(f"{node}: fencing failed: {error}", warning=True)


def _record_behind(call: HandlerCall, resource: str, peer: str) -> None:
    """Record that the peer's data are outdated from now on; DRBD itself knows it too."""
    try:
        peer_data_store.set_behind_fenced(call.host, resource, (peer,), call.host.wall_clock())
    except OSError as error:
        call.report.log(f"{resource}: cannot record that {peer} is behind: {error}", warning=True)


def resume(agent: Agent, replica: Replica) -> None:
    """Resume the I/O that a handler left suspended when its time was up, if the peer is fenced or excluded by now.

    DRBD calls no handler again until the connection is lost once more. The next monitor retries what failed.
    """
    names = [peer.name for peer in replica.peers if not peer.agrees and not peer.is_client]
    params = {name: str(agent.values.get(name, "")) for name in ("drbd_resource", "drbdconf", "node_map")}
    for name in names:
        env = OcfEnv(
            action="monitor", instance=agent.env.instance, params={**params, "peer": name}, timeout=RESUME_LIMIT
        )
        call = HandlerCall(env, agent.host)
        # A monitor that Pacemaker has to end counts as failed.
        call.deadline = min(call.deadline, agent.deadline - RESUME_RESERVE)
        if call.time_left() <= 0 or fence(call, name, may_wait=False) not in (OUTDATED, FENCED):
            return
    for argv in commands.resume_argvs(replica):
        agent.host.run(*argv, timeout=min(QUERY_LIMIT, max(agent.time_left(), 1.0)))
    agent.report.log(f"{replica.resource}: I/O resumed, as {', '.join(names)} cannot be promoted")


def release(call: HandlerCall, peer: str) -> int:
    """Remove the constraint, so that the cluster may promote both nodes again."""
    resource = replica_state.resource_name(call)
    try:
        replica = _read_replica(call, resource)
        peers = [candidate for candidate in replica.peers if is_same_node(candidate.name, peer)] if replica else []
        if not any(unfence_peer.is_back(candidate) for candidate in peers):
            # It was lost again, and the constraint may belong to the new loss.
            call.report.log(f"{resource}: {peer} is disconnected again, and its constraint stays", warning=True)
            return HANDLER_ERROR
        unfence_peer.remove_constraints(call, resource, between=(own_cluster_name(call), cluster_name(call, peer)))
    except (CommandError, ValueError) as error:
        # The monitor of the promoted node removes it later.
        call.report.log(f"{resource}: {error}", warning=True)
        return HANDLER_ERROR
    return 0


# ---------------------------------------------------------------------------- names


def own_cluster_name(call: Agent) -> str:
    """Return the cluster's name for this node."""
    return cluster_name(call, replica_state.own_node_name(call))


def cluster_name(call: Agent, name: str) -> str:
    """Return the cluster's name for a node that DRBD calls ``name``."""
    return dict(cluster_nodes.parse_node_map(str(call.values.get("node_map", "")))).get(name, name)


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


def main(act: str) -> NoReturn:
    """Run the handler's process, and exit; ``act`` is ``fence`` or ``release``, the argument its timeout."""
    os._exit(run(act, sys.argv[1:], os.environ, Host()))


def run(act: str, arguments: list[str], environ: Mapping[str, str], host: Host) -> int:
    """Handle one call, and return the exit code."""
    resource, peer = environ.get("DRBD_RESOURCE", ""), peer_of(environ)
    seconds = float(arguments[0]) if arguments[:1] and arguments[0].isdigit() else TIMEOUT
    params = {"drbd_resource": resource, "drbdconf": environ.get("DRBD_CONF", ""), "peer": peer}
    call = HandlerCall(OcfEnv(action="monitor", instance=resource or "?", params=params, timeout=seconds), host)
    if not resource or not peer:
        call.report.log("DRBD did not name the resource and the peer (DRBD_RESOURCE, DRBD_PEER)", warning=True)
        return HANDLER_ERROR
    try:
        if act == "fence" and _is_harmless_client(call, resource, peer):
            call.report.log(f"{resource}: {peer} is not connected: it has no disk, so the I/O goes on")
            return OUTDATED
        mapped, constraints = _with_node_map(call, resource)
        return fence(mapped, peer, just_read=constraints) if act == "fence" else release(mapped, peer)
    except (CommandError, OSError, ValueError) as error:
        call.report.log(f"{resource}: {error}", warning=True)
        return HANDLER_ERROR


def _is_harmless_client(call: HandlerCall, resource: str, peer: str) -> bool:
    """Tell whether a peer without a disk needs no fencing; the cluster, which may be busy, is not asked.

    DRBD 9.2.16 suspends the I/O for it all the same, and resumes it with the answer.
    """
    if dual_primary.is_marked(call.host, resource):
        return False
    try:
        replica = _read_replica(call, resource)
    except CommandError:
        return False
    return replica is not None and peer_fencing.is_harmless_client(
        replica, peer, peer_data_store.read(call.host, resource)
    )


def _with_node_map(call: HandlerCall, resource: str) -> tuple[HandlerCall, Constraints | None]:
    """Return the call with the node_map from the cluster's configuration, and that, if it can be read."""
    try:
        constraints = promotion_constraints.read(call.host, resource, timeout=QUERY_LIMIT)
    except (CommandError, ValueError):
        return call, None
    holder = constraints.holder
    return call if holder is None else with_instance(call, holder.primitive, holder.params), constraints
