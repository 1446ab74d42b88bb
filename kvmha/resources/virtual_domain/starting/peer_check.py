"""Ask the other nodes of the cluster whether a guest runs there."""

from __future__ import annotations

from functools import partial

from kvmha import nodes
from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests import start_checks
from kvmha.policy.guests.start_checks import PeerNode
from kvmha.record import Record
from kvmha.resources.virtual_domain import guest_name
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.tools import libvirt
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.pacemaker import crm_mon, promotion_constraints

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus

ANSWER_LIMIT = 3.0
"""Seconds for an answer of a peer's libvirt, with its connection."""

CLUSTER_LIMIT = 10.0
"""Seconds for the cluster's answer about its nodes."""

FRESH_S = 1.0
"""Seconds for which the cluster's answer counts as current."""

POLL = 0.5
"""Seconds between two checks whether a node has been fenced."""


class ClusterAnswer(Record):
    """The cluster's answer about its nodes."""

    at: float
    """The time of the answer, on the host's clock."""
    status: ClusterStatus | None
    """None where no cluster answers, as for an agent called by hand."""


def query_cluster(agent: VirtualDomain) -> ClusterAnswer | None:
    """Return the cluster's answer about its nodes; None if ``peer_check`` is off.

    libvirt's Python module is loaded meanwhile: every start needs it next, and loading takes as long.
    """
    if not agent.param("peer_check"):
        return None
    at = agent.host.now()
    calls: list[Callable[[], ClusterStatus | None]] = [partial(_query_status, agent), libvirt.import_binding]
    status = agent.host.call_in_parallel(calls, what="the cluster", timeout=agent.time_left() / 2)[0]
    if isinstance(status, CommandTimeout):
        _log_silence(agent, status)
        return ClusterAnswer(at=at, status=None)
    if isinstance(status, BaseException):
        raise status
    return ClusterAnswer(at=at, status=status)


def query_peers(agent: VirtualDomain, guest: GuestIdentity, cluster_answer: ClusterAnswer | None) -> list[PeerNode]:
    """Return what is known of the guest on each other node of the cluster.

    This waits, for half of the time, for a lost node to be fenced: the cluster starts guests that it knows to be
    nowhere before it has fenced a node, and this node may hear of a fencing a moment after the cluster's coordinator
    acted on it.
    """
    if cluster_answer is None:
        return []
    deadline = agent.host.now() + agent.time_left() / 2
    # A pool that had to be started, or a libvirt that was away, may have taken half a minute.
    status = cluster_answer.status if agent.host.now() - cluster_answer.at < FRESH_S else _query_status(agent)
    while status is not None:
        peers = _query_nodes(agent, guest, status)
        is_settled = not any(peer.is_unclean and peer.answer == start_checks.UNKNOWN for peer in peers)
        if is_settled or agent.host.now() + POLL > deadline:
            return peers
        agent.host.sleep(POLL)
        status = _query_status(agent)
    return []


def own_name(agent: VirtualDomain) -> str:
    """Return the cluster's name for this node, which Pacemaker gives unless the agent is called by hand."""
    if agent.env.node:
        return agent.env.node
    try:
        return nodes.own_name(agent.host)
    except OSError:
        return "this node"


def _query_status(agent: VirtualDomain) -> ClusterStatus | None:
    try:
        return crm_mon.query(agent.host, timeout=min(CLUSTER_LIMIT, agent.time_left() / 3))
    except CommandError as error:
        _log_silence(agent, error)
        return None


def _log_silence(agent: VirtualDomain, error: CommandError) -> None:
    """Log that a start continues without the cluster's answer.

    The cluster decided on this start by what it knows, so that a refusal would gain nothing.
    """
    agent.report.log(f"starting without a check of the other nodes: {error}", warning=True)


def _query_nodes(agent: VirtualDomain, guest: GuestIdentity, status: ClusterStatus) -> list[PeerNode]:
    """Ask all nodes that are online, at the same time."""
    own_node = own_name(agent)
    others = [node for node in status.nodes if node.name != own_node and not node.is_guest]
    # Guests that are nodes run no guests of the cluster; nodes that are fenced or off run nothing at all.
    online = [node for node in others if node.is_online]
    peers = [_peer_of(agent, status, node) for node in others]
    if not status.is_fencing_on:
        peers = _mark_lost(agent, peers)
    try:
        if online:
            libvirt.import_binding()
    except libvirt.LibvirtMissing as error:
        return [peer.replace(silence=str(error)) for peer in peers]
    limit = min(ANSWER_LIMIT, agent.time_left() / 3)
    calls = [partial(_is_active, agent, guest, node.name, limit) for node in online]
    answers = agent.host.call_in_parallel(calls, what="libvirt", timeout=limit + 0.5)
    by_name = {node.name: answer for node, answer in zip(online, answers)}
    answered = [_with_answer(peer, by_name[peer.name]) if peer.name in by_name else peer for peer in peers]
    unanswered = {node for node, resource in status.not_installed if resource == agent.env.resource}
    if any(peer.name in unanswered and peer.answer == start_checks.UNKNOWN for peer in answered):
        answered = _mark_doubtful(agent, answered, unanswered)
    silent = [f"the libvirt of {peer.name} {peer.silence}" for peer in answered if peer.silence]
    if silent:
        agent.report.log(f"relying on the cluster's state, as {'; '.join(silent)}", warning=True)
    return answered


def _mark_lost(agent: VirtualDomain, peers: list[PeerNode]) -> list[PeerNode]:
    """Mark each node as unclean that is offline and may run the guest as far as the cluster knows.

    With fencing on, the scheduler itself fences such a node before it starts anything elsewhere.
    """
    if all(peer.is_online for peer in peers):
        return peers
    node_states = _read_node_states(agent)
    gone = promotion_constraints.parse_absent_nodes(node_states, agent.env.resource) if node_states else ()
    return [
        peer if peer.is_online else peer.replace(is_unclean=peer.name not in gone, is_confirmed_by_hand=True)
        for peer in peers
    ]


def _mark_doubtful(agent: VirtualDomain, peers: list[PeerNode], unanswered: set[str]) -> list[PeerNode]:
    """Mark the nodes on which a probe could not tell whether the guest runs; a probe that failed as the agent is
    missing does not count.
    """
    node_states = _read_node_states(agent)
    reasons = (
        promotion_constraints.parse_probe_reasons(node_states, agent.env.resource)
        if node_states
        else dict.fromkeys(unanswered, guest_name.DOUBT)
    )
    return [peer.replace(is_in_doubt=reasons.get(peer.name, "").startswith(guest_name.DOUBT)) for peer in peers]


def _read_node_states(agent: VirtualDomain) -> str:
    """Return the status section of the CIB; empty if it cannot be read."""
    try:
        return agent.host.run(
            *promotion_constraints.query_status_argv(), timeout=min(CLUSTER_LIMIT, agent.time_left() / 3)
        ).out
    except CommandError as error:
        agent.report.log(f"cannot read what the other nodes run: {error}", warning=True)
        return ""


def _is_active(agent: VirtualDomain, guest: GuestIdentity, node: str, limit: float) -> bool:
    deadline = agent.host.now() + limit
    uri = migration_parameters.peer_uri(agent, node)
    peer = libvirt.Libvirt(agent.host, uri, lambda: max(deadline - agent.host.now(), 0.0))
    domain = peer.domain(guest)
    return _has_namesake_on_disk(agent, guest, peer) if domain is None else domain.is_active


def _has_namesake_on_disk(agent: VirtualDomain, guest: GuestIdentity, peer: libvirt.Libvirt) -> bool:
    """Tell whether a peer runs the guest under another UUID, as virsh does with a file that has none.

    The name alone keeps no guest from its failover.
    """
    try:
        namesake = peer.domain(guest.replace(uuid="")) if guest.name and guest.uuid else None
        xml = peer.live_definition(namesake.identity) if namesake is not None and namesake.is_active else None
        return xml is not None and not _list_written(xml).isdisjoint(_list_written(agent.read_definition().xml))
    except (CommandError, DomainXmlError, OcfError):
        return False


def _list_written(xml: str) -> set[str]:
    return {disk.image.label for disk in parse_disks(xml) if disk.is_written and not disk.is_shareable} - {""}


def _peer_of(agent: VirtualDomain, status: ClusterStatus, node: NodeStatus) -> PeerNode:
    copies = [resource for resource in status.resources if resource.name.partition(":")[0] == agent.env.resource]
    return PeerNode(
        name=node.name,
        is_online=node.is_online,
        is_unclean=node.is_unclean,
        has_guest=any(node.name in resource.nodes for resource in copies),
    )


def _with_answer(peer: PeerNode, answer: bool | BaseException) -> PeerNode:
    if isinstance(answer, CommandError):
        return peer.replace(silence=answer.problem)
    if isinstance(answer, BaseException):
        raise answer
    return peer.replace(answer=start_checks.ACTIVE if answer else start_checks.ABSENT)
