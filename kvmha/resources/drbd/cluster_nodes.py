"""The state of the nodes with a replica, as the cluster has it, under DRBD's names for them."""

from __future__ import annotations

from kvmha import HELD_ROLE_PREFIX, PROMOTION_SCORE_PREFIX
from kvmha.host import CommandError
from kvmha.policy.drbd.peer_data import SURE_AFTER_S, WENT_ON, NodeView, find_node_view
from kvmha.resources.drbd import shared_answer
from kvmha.tools import drbd
from kvmha.tools.pacemaker import attrd_updater, crm_mon
from kvmha.tools.pacemaker.crm_attribute import Attribute, is_no_cluster

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.ocf.agent import Agent
    from kvmha.policy.cluster.cluster_snapshot import ShownRole
    from kvmha.policy.drbd.peer_data import PeerDataAccount
    from kvmha.policy.drbd.replica import Replica
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus, ResourceStatus

LIMIT = 15.0
"""Seconds for the cluster's answer."""

STATUS = "status"
"""The name of crm_mon's shared answer."""

RECENT_S = 8.0
"""Seconds for which one answer may serve all replicas; less than from one monitor to the next."""

PROMOTED_ROLES: tuple[ShownRole, ...] = ("Promoted", "Master")
"""What crm_mon calls a promoted instance; the second before Pacemaker 2.1."""


def gather_nodes(agent: Agent, resource: str, held: Mapping[str, str] | None = None) -> tuple[NodeView, ...] | None:
    """Return the cluster's view of each node, or None if no cluster answers."""
    try:
        limit = min(LIMIT, agent.time_left() / 2 + 0.1)
        xml = shared_answer.query(agent.host, STATUS, crm_mon.ARGV, timeout=limit, ok=(0, crm_mon.DISCONNECTED))
        status = crm_mon.parse(xml)
        return None if status is None else nodes_in_status(agent, resource, status, held)
    except CommandError as error:
        agent.report.log(f"{resource}: {error}", warning=True)
        return None


def gather_recent_nodes(agent: Agent, replica: Replica) -> tuple[NodeView, ...] | None:
    """Return that view for a record or a score, never for a promotion: it is seconds old if all peers were away then.

    An old answer that a peer is online would not do: a peer that has died since would seem to have gone on alone.
    """
    nodes = _read_nodes(agent, replica, RECENT_S)
    return nodes if _are_peers_away(replica, nodes) else gather_nodes(agent, replica.resource)


def gather_shared_nodes(agent: Agent, replica: Replica, account: PeerDataAccount) -> tuple[NodeView, ...] | None:
    """Return that view for a monitor's record, from one question for all replicas; None if the answer tells nothing.

    An answer about a live peer is shared only with DRBD's fencing resource-and-stonith. That peer writes nothing before
    a constraint excludes this replica, so a record that comes one monitor later lets nothing be promoted. The peer's
    notice then stands for ``query_held``.
    """
    nodes = _read_nodes(agent, replica, RECENT_S)
    if _are_peers_away(replica, nodes):
        return nodes
    if not _fences_peer(agent, replica.resource):
        return gather_nodes(agent, replica.resource)
    if nodes is None:
        return gather_nodes(agent, replica.resource, {})
    # An answer from before the loss, or from just after it, may show a dead peer as one that has gone on alone.
    away = [account.of(peer.name) for peer in replica.peers if not peer.agrees]
    now = agent.host.wall_clock()
    lost_for_s = min(abs(peer.count_away_s(now)) if peer else 0.0 for peer in away)
    if not all(view and view.word == WENT_ON for view in _list_peer_views(replica, nodes)):
        lost_for_s -= SURE_AFTER_S
    return nodes if lost_for_s >= RECENT_S else _read_nodes(agent, replica, lost_for_s)


def _fences_peer(agent: Agent, resource: str) -> bool:
    limit = min(drbd.TIMEOUT, agent.time_left() / 4 + 0.1)
    try:
        return drbd.fences_peer(agent.host.run(*drbd.show_argv(resource), timeout=limit).out)
    except CommandError:
        return False


def _read_nodes(agent: Agent, replica: Replica, max_age_s: float) -> tuple[NodeView, ...] | None:
    status = crm_mon.parse(shared_answer.read(agent.host, STATUS, after=agent.host.now() - max_age_s))
    return nodes_in_status(agent, replica.resource, status, {}) if status else None


def _list_peer_views(replica: Replica, nodes: tuple[NodeView, ...] | None) -> list[NodeView | None]:
    return [find_node_view(peer.name, nodes) for peer in replica.peers if not peer.is_client]


def _are_peers_away(replica: Replica, nodes: tuple[NodeView, ...] | None) -> bool:
    views = _list_peer_views(replica, nodes)
    return bool(views) and all(view is not None and not view.is_online for view in views)


def nodes_in_status(
    agent: Agent, resource: str, status: ClusterStatus, held: Mapping[str, str] | None = None
) -> tuple[NodeView, ...]:
    """Return the view of each node in a cluster status; ``held`` spares ``query_held``. Raises CommandError."""
    promoted = _promoted_nodes(agent, resource, status, held)
    return tuple(
        NodeView(
            name=drbd_name(agent, node.name),
            is_online=node.is_online,
            is_unclean=node.is_unclean or _is_being_fenced(status, node.name),
            is_promoted=node.name in promoted,
            word=node.attributes.get(notice_attribute(resource), ""),  # type: ignore[arg-type]
            fenced=_fenced_at(status, node.name),
            has_score=any(_is_score(node.attributes.get(name, "")) for name in score_names(agent, resource)),
        )
        for node in status.nodes
    )


def score_names(agent: Agent, resource: str) -> tuple[str, ...]:
    """Return the attributes that hold a promotion score: of a plain clone, and of a promotable one."""
    return (f"{PROMOTION_SCORE_PREFIX}{resource}", f"master-{agent.env.resource}")


def _is_score(text: str) -> bool:
    return text.isdigit() and int(text) > 0


def _is_being_fenced(status: ClusterStatus, name: str) -> bool:
    """Tell whether a node is being fenced; one that resets itself may be back in the cluster before that has ended."""
    return any(
        fencing.target == name and fencing.takes_power and fencing.status == "pending" for fencing in status.fencings
    )


def _fenced_at(status: ClusterStatus, name: str) -> float:
    """Return when the node was last powered off or reset by fencing, 0 if that is not known."""
    ended = map(crm_mon.parse_time, status.losses_of_power(name))
    return max((at for at in ended if at is not None), default=0.0)


def _promoted_nodes(agent: Agent, resource: str, status: ClusterStatus, held: Mapping[str, str] | None) -> set[str]:
    """Return where the resource is promoted: by a promotable clone, a guest or a command."""
    instance = agent.env.resource

    def is_ours(candidate: ResourceStatus) -> bool:
        return candidate.name.partition(":")[0] == instance and candidate.role in PROMOTED_ROLES

    nodes = {node for candidate in status.resources if is_ours(candidate) for node in candidate.nodes}
    if held is not None:
        return nodes | set(held)
    is_plain = any(each.agent.endswith("kvmha:DRBD") and each.role == "Started" for each in status.resources)
    if nodes or not is_plain or sum(node.is_online for node in status.nodes) < 2:
        return nodes
    return set(query_held(agent, resource))


def query_held(agent: Agent, resource: str) -> dict[str, str]:
    """Return by node the attribute of a role that a guest or a command holds. Raises CommandError if it is unknown."""
    limit = min(LIMIT, agent.time_left() / 2 + 0.1)
    values = attrd_updater.query_all(agent.host, HELD_ROLE_PREFIX + resource, timeout=limit)
    if values is None:
        raise CommandError((attrd_updater.PROGRAM,), "does not reach the cluster")
    return values


def parse_node_map(text: str) -> list[tuple[str, str]]:
    """Return the pairs of DRBD's and the cluster's names in a node_map; wrong ones are skipped."""
    pairs = [pair.partition(":") for pair in text.split()]
    return [(drbd, cluster) for drbd, colon, cluster in pairs if drbd and colon and cluster]


def drbd_name(agent: Agent, node: str) -> str:
    """Return DRBD's name for a node of the cluster."""
    return {cluster: drbd for drbd, cluster in parse_node_map(agent.param("node_map"))}.get(node, node)


def notice_attribute(resource: str) -> str:
    """Return the node attribute that holds a node's notice about its replica."""
    return f"drbd-data-{resource}"


def send_notice(agent: Agent, resource: str, notice: str) -> bool:
    """Write the notice about this replica for the other nodes, or remove it if empty; return whether that worked.

    It only helps them: without the notice they assume the worse.
    """
    attribute = Attribute.named(notice_attribute(resource))
    try:
        attribute.write(agent.host, notice, timeout=min(LIMIT, agent.time_left() / 2 + 0.1))
    except CommandError as error:
        if not is_no_cluster(error):
            agent.report.log(f"{resource}: {error}", warning=True)
        return is_no_cluster(error)
    return True
