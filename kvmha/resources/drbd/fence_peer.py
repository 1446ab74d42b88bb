"""DRBD's handlers fence-peer, for a promoted node that has lost a peer, and unfence-peer, for its return.

DRBD starts one fence-peer handler for each resource, and suspends its I/O until that ends. Each handler puts a
*request* into the peer's queue (fencing_queue), and is then in one of three states:

    waiting   another handler has the queue's lock; this one looks for an answer to its request
    serving   it has the lock, the *turn*: it asks the cluster, and acts for all open requests (lost_peer)
    answered  its request has an exit code, which it returns to DRBD

If its time is up first, the I/O stays suspended, and a monitor goes on with the work (late_resume).

Invariant: DRBD is told that the peer is fenced only if the peer is powered off, or itself has the constraint that keeps
it from promotion, or has no disk. Until then the I/O stays suspended, and the handler ends in its time. What it does
about the peer is the table in policy.drbd.peer_fencing.

DRBD 8.4 calls ``unfence-peer`` on the node that fenced and ``after-resync-target`` on the one that was behind (seen
with 8.4.11); DRBD 9 calls ``unfence-peer``, and nothing when a peer without a disk is back (seen with 9.2.16). One
program serves all of them, and any of them may be called twice.
"""

from __future__ import annotations

import os
import sys

from kvmha.host import CommandError, Host
from kvmha.ocf.env import OcfEnv
from kvmha.policy.drbd import peer_fencing
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.policy.drbd.peer_fencing import HANDLER_ERROR, OUTDATED
from kvmha.resources.drbd import dual_primary, peer_data_store, shared_answer, unfence_peer
from kvmha.resources.drbd.fencing_cases import query_limit, read_replicas
from kvmha.resources.drbd.fencing_queue import FencingQueue, Request
from kvmha.resources.drbd.handler_call import HandlerCall, cluster_name, own_cluster_name, peer_of, with_instance
from kvmha.resources.drbd.lost_peer import LostPeer
from kvmha.tools.pacemaker import lost_nodes, promotion_constraints

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Literal, NoReturn

    from kvmha.policy.drbd.replica import Replica

    HandlerAct = Literal["fence", "release"]

TIMEOUT = 120.0
"""Seconds for the peer's fencing; more than a cluster's stonith-timeout, which is 60 s by default."""

PROMOTION_LIMIT = 20.0
"""Seconds for a node that is about to be promoted: its drbdadm waits in the kernel for the handler and cannot be killed
(seen with 8.4.11), and the agent has looked at the cluster before it asked.
"""

POLL = 0.5
"""Seconds between two checks of the cluster."""

REQUEST_DELAY = 3.0
"""Seconds for Pacemaker to request the fencing of a lost peer. It does not while an action of any agent runs."""

UNFENCED_POLL = 10.0
"""Seconds between two checks while the peer is lost and not fenced. The end of that is noticed at once."""

QUEUE_POLL = 0.05
"""Seconds between the first looks into the queue; they grow to POLL."""


def fence(call: HandlerCall, resource: str, peer: str) -> int:
    """Exclude or fence a disconnected peer, or step down for it; return the exit code. Raises CommandError."""
    replica = _wait_for_replica(call, resource, peer)
    if replica is not None and _is_harmless_client(call, replica, peer):
        call.report.log(f"{resource}: {peer} is not connected: it has no disk, so the I/O goes on")
        return OUTDATED
    is_promoted = replica is not None and replica.is_promoted
    if not is_promoted:
        call.deadline = min(call.deadline, call.started_at + PROMOTION_LIMIT)
    request = Request(resource=resource, is_promoted=is_promoted, started_at=call.started_at, deadline=call.deadline)
    queue = FencingQueue(call.host, peer, request)
    queue.enter()
    try:
        return _wait_for_code(call, queue, request, LostPeer(call, peer, may_fence=is_promoted))
    finally:
        queue.leave()


def _wait_for_code(call: HandlerCall, queue: FencingQueue, request: Request, peer: LostPeer) -> int:
    if request.is_promoted:
        # The handlers of the other disks are starting too.
        call.host.sleep(QUEUE_POLL)
    request_at = call.host.now() + REQUEST_DELAY
    while True:
        has_turn = queue.take_turn()
        checked_at = call.host.now()
        code = queue.read_answer()
        if code is not None:
            return code
        if has_turn:
            codes = peer.check(queue.list_open())
            queue.answer(codes)
            if request in codes:
                return codes[request]
            _act_on_open_requests(call, peer)
        if not call.time_left(POLL):
            return HANDLER_ERROR
        if peer.is_unfenced:
            _wait_for_fencing(call, request_at)
            continue
        request_at = checked_at + REQUEST_DELAY
        waited_s = call.host.now() - call.started_at
        call.host.sleep(POLL if has_turn else min(QUEUE_POLL + waited_s / 5, POLL))


def _wait_for_fencing(call: HandlerCall, request_at: float) -> None:
    """Wait until no node is lost or a check is due, and leave the processor to the fencing; request that in time."""
    from kvmha.nodes import fencing_request

    host = call.host
    check_at = host.now() + UNFENCED_POLL
    pause = POLL
    while host.now() < check_at and call.time_left(POLL):
        if host.now() >= request_at:
            fencing_request.start(host)
            request_at = check_at
        host.sleep(min(pause, call.time_left()))
        asked_at = host.now()
        try:
            if not lost_nodes.has_any(host, timeout=query_limit(call)):
                return
        except CommandError:
            return
        pause = lost_nodes.compute_pause(POLL, host.now() - asked_at)


def _act_on_open_requests(call: HandlerCall, peer: LostPeer) -> None:
    if to_demote := peer.clear_way():
        from kvmha.resources.drbd import held_role

        held_role.step_down(call, to_demote)


def _wait_for_replica(call: HandlerCall, resource: str, peer: str) -> Replica | None:
    """Return the replica; drbdsetup may need several attempts on a node that starts many handlers."""
    while True:
        try:
            return read_replicas(call, peer, [resource]).get(resource)
        except CommandError:
            if not call.time_left(POLL):
                raise
        call.host.sleep(POLL)


def _is_harmless_client(call: HandlerCall, replica: Replica, peer: str) -> bool:
    """Tell whether a peer without a disk needs no fencing; the cluster, which may be busy, is not asked.

    DRBD 9.2.16 suspends the I/O for it all the same, and resumes it with the answer.
    """
    if dual_primary.is_marked(call.host, replica.resource):
        return False
    account, why_unread = peer_data_store.try_to_read(call.host, replica.resource)
    return not why_unread and peer_fencing.is_harmless_client(replica, peer, account)


def release(call: HandlerCall, resource: str, peer: str) -> int:
    """Remove the constraint, so that the cluster may promote both nodes again.

    Raises CommandError, OSError, ValueError; the monitor of the promoted node then removes it.
    """
    xml = shared_answer.query(call.host, "cib", promotion_constraints.query_argv(), timeout=query_limit(call))
    constraints = promotion_constraints.parse(xml, resource)
    holder = constraints.holder
    if holder is not None:
        call = with_instance(call, holder.primitive, holder.params)
    replica = read_replicas(call, peer, [resource]).get(resource)
    peers = [candidate for candidate in replica.peers if is_same_node(candidate.name, peer)] if replica else []
    if not any(unfence_peer.is_back(candidate) for candidate in peers):
        # It was lost again, and the constraint may belong to the new loss.
        call.report.log(f"{resource}: {peer} is disconnected again, and its constraint stays", warning=True)
        return HANDLER_ERROR
    nodes = (own_cluster_name(call), cluster_name(call, peer))
    unfence_peer.remove_constraints(call, resource, between=nodes, constraints=constraints)
    return 0


def main(act: HandlerAct) -> NoReturn:
    """Run the handler's process, and exit; ``act`` is ``fence`` or ``release``, the argument its timeout."""
    os._exit(run(act, sys.argv[1:], os.environ, Host()))


def run(act: HandlerAct, arguments: list[str], environ: Mapping[str, str], host: Host) -> int:
    """Handle one call, and return the exit code."""
    resource = environ.get("DRBD_RESOURCE", "")
    peer = peer_of(environ)
    seconds = float(arguments[0]) if arguments[:1] and arguments[0].isdigit() else TIMEOUT
    params = {"drbd_resource": resource, "drbdconf": environ.get("DRBD_CONF", ""), "peer": peer}
    call = HandlerCall(OcfEnv(action="monitor", instance=resource or "?", params=params, timeout=seconds), host)
    if not resource or not peer:
        call.report.log("DRBD did not name the resource and the peer (DRBD_RESOURCE, DRBD_PEER)", warning=True)
        return HANDLER_ERROR
    try:
        return fence(call, resource, peer) if act == "fence" else release(call, resource, peer)
    except (CommandError, OSError, ValueError) as error:
        call.report.log(f"{resource}: {error}", warning=True)
        return HANDLER_ERROR
