"""Resume the I/O that handlers have left suspended when their time was up, once the peer is fenced or excluded.

DRBD calls no handler again until the connection is lost once more. So a monitor does their work, for all replicas of
the node; the next one retries what has failed. A command that has ended the wait for a fencing does it at once.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.ocf import state_file
from kvmha.ocf.env import OcfEnv
from kvmha.policy.drbd.peer_fencing import FENCED, OUTDATED
from kvmha.resources.drbd import fencing_queue, replica_state
from kvmha.resources.drbd.fencing_cases import query_limit
from kvmha.resources.drbd.fencing_queue import Request
from kvmha.resources.drbd.handler_call import HandlerCall
from kvmha.resources.drbd.lost_peer import LostPeer
from kvmha.tools import drbd
from kvmha.tools.drbd import commands

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.ocf.agent import Agent
    from kvmha.policy.drbd.replica import Replica

STATE_FILE = ("drbd-fencing-wait", "check")
"""Until when the monitors leave the check to the one that has begun the last."""

HANDLER_LIMIT = 20.0
"""Seconds for DRBD's own handler, before a monitor does its work."""

INTERVAL = 4.0
"""The least seconds between two checks."""

LIMIT = 12.0
"""Seconds for a check."""

RESERVE = 4.0
"""Seconds of the monitor that the check leaves: its commands may each take a second more."""


def resume_io(agent: Agent, replica: Replica) -> list[str]:
    """Check once for a replica that waits for a fencing, and for all others that do. A failure is logged.

    Return the resources whose held role has to step down.
    """
    host = agent.host
    # The clone's monitor does that too, if Pacemaker runs it: 2.1.5 was seen not to, after a maintenance mode.
    replica_state.record_suspension(agent, replica, _read_state(host, replica.resource))
    if not _is_overdue(host, replica.resource) or not agent.time_left(RESERVE):
        return []
    if host.now() < float(state_file.read(host, *STATE_FILE).get("until", 0)):
        return []
    _put_off(host, LIMIT)
    env = OcfEnv(action="monitor", instance=agent.env.instance, params={"drbd_resource": replica.resource})
    call = HandlerCall(env, host)
    call.deadline = host.now() + min(LIMIT, agent.time_left(RESERVE))
    try:
        waiting = [replica, *_list_others(call, replica.resource)]
        return _resume(agent, call, [_name_peers(agent, each) for each in waiting])[1]
    except (CommandError, OSError) as error:
        agent.report.log(f"{replica.resource}: I/O stays suspended: {error}", warning=True)
        return []
    finally:
        _put_off(host, INTERVAL)


def resume_all(host: Host, *, timeout: float) -> list[str]:
    """Check for all replicas of kvmha's agents whose handlers have ended; return those that go on.

    Raises CommandError, OSError.
    """
    waiting = [
        replica_state.with_peer_names(each, values)
        for each in drbd.replicas(host)
        if each.waits_for_fencing and (values := _read_state(host, each.resource)).get("fencing")
        if not fencing_queue.is_served(host, each.resource)
    ]
    if not waiting:
        return []
    name = waiting[0].resource
    call = HandlerCall(OcfEnv(action="monitor", instance=name, params={"drbd_resource": name}, timeout=timeout), host)
    return _resume(call, call, waiting)[0]


def _resume(agent: Agent, call: HandlerCall, replicas: list[Replica]) -> tuple[list[str], list[str]]:
    """Return the resources whose I/O goes on, and those whose held role has to step down."""
    requests: dict[str, list[Request]] = {}
    for replica in replicas:
        request = Request(
            resource=replica.resource, is_promoted=True, started_at=call.started_at, deadline=float("inf")
        )
        for name in _list_lost(replica):
            requests.setdefault(name, []).append(request)
    peers = {name: LostPeer(call, name, may_fence=False) for name in requests}
    # DRBD itself resumes those that are connected again, and a new loss may come before the check has ended.
    waiting = {replica.resource for replica in replicas if all(peer.agrees for peer in replica.peers)}
    for name, peer in peers.items():
        codes = peer.check(requests[name]) if call.time_left() else {}
        waiting.update(each.resource for each in requests[name] if codes.get(each) not in (OUTDATED, FENCED))
    resumed = []
    for replica in replicas:
        if replica.resource not in waiting and agent.time_left(1.0):
            for argv in commands.resume_argvs(replica):
                agent.host.run(*argv, timeout=max(agent.time_left(), 1.0))
            agent.report.log(f"{replica.resource}: I/O resumed, as {', '.join(_list_lost(replica))} cannot be promoted")
            resumed.append(replica.resource)
    return resumed, [resource for peer in peers.values() for resource in peer.clear_way()]


def _list_lost(replica: Replica) -> list[str]:
    return [peer.name for peer in replica.peers if not peer.agrees and not peer.is_client]


def _list_others(call: HandlerCall, resource: str) -> list[Replica]:
    """Return the other replicas of kvmha's agents whose handlers have had their time. Raises CommandError."""
    names = set(call.host.list_names(f"{state_file.FOLDER}/{replica_state.STATE_FILE}")) - {resource}
    names = {name for name in names if _read_state(call.host, name).get("fencing") and _is_overdue(call.host, name)}
    replicas = drbd.replicas(call.host, timeout=query_limit(call, drbd.TIMEOUT)) if names else ()
    return [each for each in replicas if each.resource in names and each.waits_for_fencing]


def _name_peers(agent: Agent, replica: Replica) -> Replica:
    stored_values = _read_state(agent.host, replica.resource)
    if "life" not in stored_values and replica.resource == replica_state.resource_name(agent):
        stored_values = replica_state.gather_words(agent, replica.resource, stored_values)
    return replica_state.with_peer_names(replica, stored_values)


def _is_overdue(host: Host, resource: str) -> bool:
    """Tell whether the handler has had its time; so also if the beginning could not be recorded."""
    return host.now() - float(_read_state(host, resource).get("suspended", "-inf")) >= HANDLER_LIMIT


def _read_state(host: Host, resource: str) -> dict[str, str]:
    return state_file.read(host, replica_state.STATE_FILE, resource)


def _put_off(host: Host, seconds: float) -> None:
    with contextlib.suppress(OSError):
        state_file.write(host, *STATE_FILE, {"until": f"{host.now() + seconds:.1f}"})
