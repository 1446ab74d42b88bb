"""Have the node of a pair that is to lose a split give way, where a delay does not decide the race.

A delay gives one node a head start in a split. Pacemaker counts it from the request (schedule_stonith_command), so it
is used up while the only switch is away, and both fence agents get through together. And it has to fit into
Pacemaker's timeout, which is too short for a busy node with the only data, or for a slow controller. Therefore the node
that is to lose ends the agents that its fencer starts, until the other node has had its turn.

Invariant: this only makes fencings fail, which Pacemaker takes for no proof of anything. It changes no setting, so
it ends with its process. It begins only where no device can be reached, or on a node without any current disk.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from kvmha.alert import silent_devices
from kvmha.errors import UserError
from kvmha.host import SIGKILL, CommandError, Host, system_log
from kvmha.nodes import fencing_request
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.networks.network_links import why_link_cut
from kvmha.tools import drbd
from kvmha.tools.corosync import corosync_quorumtool
from kvmha.tools.linux import processes
from kvmha.tools.network import network_path, rtnetlink
from kvmha.tools.pacemaker import crm_mon

# The CIB needs lxml, which a handler finds only after add_libraries.
if TYPE_CHECKING:
    from kvmha.cluster.facts import Facts
    from kvmha.cluster.facts.records import FenceDevice

HEAD_START_S = 180.0
"""From the return of the carrier: a switch may forward only a minute or two later, and an attempt takes up to one."""

ANSWERED_HEAD_START_S = 90.0
"""From the last silence of the devices, behind a switch that has kept the carrier."""

DATA_HEAD_START_S = 120.0
"""From the loss of a peer that has the only current data: Pacemaker gives each attempt a minute."""

AGENT_POLL_S = 0.1
"""An agent needs longer to start, to ask for the power's state, and to send its command."""

POLL_S = 5.0

TIMEOUT_S = 30.0

LOOKUP_S = 2.0

FENCER = "pacemaker-fenced"


def give_way(host: Host) -> None:
    """Hold back this node's fencing of its peer, if and as long as that is needed. Never raises."""
    try:
        _give_way_in_split(host)
    except (CommandError, UserError, OSError, ImportError) as error:
        _log(f"cannot hold back this node's fencing: {error}")


def _give_way_in_split(host: Host) -> None:
    status = crm_mon.query_again(host, timeout=TIMEOUT_S)
    members = [node for node in status.nodes if node.kind != "remote"]
    online = [node.name for node in members if node.is_online]
    lost = [node.name for node in members if node.is_unclean and not node.is_online]
    if (len(members), len(online), len(lost)) != (2, 1, 1):
        return
    if "2Node" not in corosync_quorumtool.query(host, timeout=TIMEOUT_S).flags:
        return
    facts = silent_devices.gather_facts(host)
    devices = silent_devices.list_devices(facts, lost[0])
    # If this node's own controller answers, the switch works, and the peer has lost its mains.
    all_devices = [*devices, *silent_devices.list_devices(facts, online[0])]
    is_cut_off = _are_cut(host, devices) or silent_devices.are_silent(host, all_devices)
    if devices and is_cut_off and _may_lose(host, facts, online[0], lost[0]):
        with _held_back(host, facts, lost[0], f"cannot reach the fence devices of {lost[0]}"):
            _wait_for_turn(host, facts, lost[0])
    elif devices and _lacks_all_data(host, facts, lost[0]):
        with _held_back(host, facts, lost[0], f"{lost[0]} has the only current data"):
            for _ in host.poll(DATA_HEAD_START_S, POLL_S):
                if not _is_undecided(host, lost[0]):
                    break


def _lacks_all_data(host: Host, facts: Facts, peer: str) -> bool:
    """Tell whether this node has no current replica, and the choice of the survivor has favoured the peer for that."""
    from kvmha.cluster.facts.fence_levels import list_levels
    from kvmha.policy.fencing.fencing_levels import predict_course
    from kvmha.policy.fencing.survivor import WITHOUT_DATA_S

    if predict_course(list_levels(facts, peer)).wait_s < WITHOUT_DATA_S or not host.may_exist(drbd.LOADED):
        return False
    replicas = drbd.replicas(host, timeout=TIMEOUT_S)
    return bool(replicas) and not any(each.is_up_to_date for each in replicas)


def is_to_lose(facts: Facts, snapshot: ClusterSnapshot, here: str, peer: str) -> bool:
    """Tell whether a node gives way: the one whose own fencing is delayed less."""
    from kvmha.cluster.facts.fence_levels import list_levels
    from kvmha.policy.fencing.fencing_levels import predict_course
    from kvmha.policy.recovery.failover import priority_delay

    def rank(node: str, rival: str) -> tuple[float, str]:
        delay_s = predict_course(list_levels(facts, node)).wait_s
        return -delay_s - priority_delay(snapshot, (rival,), (node,)), node

    return rank(here, peer) > rank(peer, here)


def _may_lose(host: Host, facts: Facts, here: str, peer: str) -> bool:
    from kvmha.cluster.state import cluster_source
    from kvmha.tools.pacemaker import cib
    from kvmha.tools.pacemaker.cib import node_status

    # Only the peer knows how its action has ended, and so it may count other priorities. Both may give way.
    results = node_status.operation_results(cib.query_document(host).root)
    is_unsure = any(each.rc == node_status.PENDING and each.node == peer and not each.interval_ms for each in results)
    return is_unsure or is_to_lose(facts, cluster_source.gather_live_snapshot(host), here, peer)


def _are_cut(host: Host, devices: Collection[FenceDevice]) -> bool:
    has_dead_card = any(link.is_up and not link.has_carrier and not link.gathers for link in rtnetlink.links())
    return has_dead_card and all(_is_cut(host, device) for device in devices)


def _is_cut(host: Host, device: FenceDevice) -> bool:
    """Tell whether the way to a device has no carrier, or its route or its name server has gone with that."""
    address = device.address
    if not address:
        return False
    if ":" not in address and not address.replace(".", "").isdecimal():
        try:
            address = network_path.parse_lookup(host.run(*network_path.lookup_argv(address), timeout=LOOKUP_S).out)
        except CommandError:
            return True
    name = network_path.parse_route(host.run(*network_path.route_argv(address), timeout=TIMEOUT_S, ok=None).out)
    links = rtnetlink.links()
    return not name or any(link.name == name and why_link_cut(link, links) for link in links)


@contextlib.contextmanager
def _held_back(host: Host, facts: Facts, peer: str, reason: str) -> Iterator[None]:
    fencers = processes.find_by_program(FENCER)
    _log(f"{reason}: holding back its fencing, so that only one node is fenced")
    agents = {device.agent for device in silent_devices.list_devices(facts, peer)}
    threading.Thread(target=_end_agents, args=(host, fencers, agents), daemon=True).start()
    try:
        yield
    finally:
        agents.clear()
    _log(f"no longer holding back the fencing of {peer}")
    # Pacemaker may have given up meanwhile.
    fencing_request.start(host)


def _wait_for_turn(host: Host, facts: Facts, peer: str) -> None:
    """Wait until the peer has had its head start from the return of the switch, or the race is over."""
    devices = silent_devices.list_devices(facts, peer)
    deadline = host.now() + ANSWERED_HEAD_START_S
    was_cut_off = False
    while host.now() < deadline and _is_undecided(host, peer):
        if _are_cut(host, devices):
            deadline = host.now() + HEAD_START_S
        elif silent_devices.are_silent(host, devices):
            if not _has_working_agent(host, facts, peer):
                deadline = max(deadline, host.now() + ANSWERED_HEAD_START_S)
            elif not was_cut_off and silent_devices.are_silent(host, devices):
                # A firewall has made them seem silent.
                return
        was_cut_off = True
        host.sleep(POLL_S)


def _has_working_agent(host: Host, facts: Facts, peer: str) -> bool:
    """Tell whether one of the peer's devices answers its agent."""
    from kvmha.cluster.state import fence_trials
    from kvmha.policy.fencing.fencing_proof import FAILED

    paths = [path for path in fence_trials.fence_paths(facts) if path.target == peer]
    return not paths or any(trial.state != FAILED for trial in fence_trials.try_paths(host, facts, paths, count=1))


def _is_undecided(host: Host, peer: str) -> bool:
    """Tell whether the peer is lost, or a fencing is under way: Pacemaker calls none off for a node that is back."""
    try:
        status = crm_mon.query(host, timeout=TIMEOUT_S)
    except CommandError:
        return True
    if status is None:
        return False
    is_pending = any(fencing.takes_power and fencing.status == "pending" for fencing in status.fencings)
    return is_pending or any(node.name == peer and node.is_unclean for node in status.nodes)


def _end_agents(host: Host, fencers: Collection[int], agents: set[str]) -> None:
    """Kill these programs among the fencer's children, until the set is emptied."""
    while agents:
        for fencer in fencers:
            for pid in processes.list_children(fencer):
                _end_agent(host, pid, agents)
        host.sleep(AGENT_POLL_S)


def _end_agent(host: Host, pid: int, agents: set[str]) -> None:
    def is_agent() -> bool:
        return any(argument.rpartition("/")[2] in agents for argument in host.cmdline(pid))

    with contextlib.suppress(OSError):
        host.kill(pid, SIGKILL, still=is_agent, wait=0.0)


def _log(text: str) -> None:
    system_log.write("kvmha", text, priority=system_log.WARNING, fields={"EVENT": "fence-race"})
