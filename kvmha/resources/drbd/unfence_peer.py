"""Remove the constraint that keeps a DRBD peer from promotion, once the peer has the data again.

Usually DRBD's handler does it. If it was killed or the cluster did not answer, the monitor of the promoted node removes
the constraint: it finds it by the mark that the constraint's writer keeps on its own disk.
"""

from __future__ import annotations

from kvmha import FENCE_MARKS
from kvmha.host import CommandError
from kvmha.policy.drbd.dual_primary_rules import has_promoted_peer
from kvmha.resources.drbd import lasting_file
from kvmha.tools.pacemaker import promotion_constraints

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.ocf.agent import Agent
    from kvmha.policy.drbd.replica import Peer, Replica

LIMIT = 10.0
"""Seconds for one command of the cluster."""


def mark_path(resource: str) -> str:
    """Return the path of the mark of a resource."""
    return f"{FENCE_MARKS}/{resource.replace('/', '_')}"


def is_marked(host: Host, resource: str) -> bool:
    """Tell whether this node keeps a peer from promotion."""
    return lasting_file.exists(host, mark_path(resource))


def write_mark(agent: Agent, resource: str) -> None:
    """Write the mark, or log why not: DRBD's handler removes the constraint without it too."""
    try:
        lasting_file.write(agent.host, mark_path(resource), "")
    except OSError as error:
        agent.report.log(f"{resource}: cannot mark its peer as excluded: {error}", warning=True)


def is_back(peer: Peer) -> bool:
    """Tell whether a peer may be promoted again: it is connected, and has the data or no disk by intention."""
    return peer.is_up_to_date or (peer.is_client and peer.agrees)


def remove_leftover_constraints(agent: Agent, replica: Replica) -> None:
    """Remove leftover constraints, if all peers are connected with current data or diskless.

    That is for the promoted node, or for any current one while the guest is stopped. A failure is only logged.
    """
    is_at_rest = replica.is_up_to_date and not has_promoted_peer(replica)
    if not (replica.is_promoted or is_at_rest) or not all(is_back(peer) for peer in replica.peers):
        return
    try:
        remove_constraints(agent, replica.resource)
    except (CommandError, OSError, ValueError) as error:
        agent.report.log(f"{replica.resource}: cannot remove the constraint of its fencing: {error}", warning=True)


def remove_constraints(
    agent: Agent,
    resource: str,
    *,
    between: tuple[str, str] | None = None,
    constraints: promotion_constraints.Constraints | None = None,
) -> None:
    """Remove the constraint between two nodes of the cluster, or all of the resource; the mark goes with the last one.

    Raises CommandError, OSError, ValueError.
    """
    limit = min(LIMIT, max(agent.time_left(), 1.0))
    constraints = constraints or promotion_constraints.read(agent.host, resource, timeout=limit)
    wanted_id = (
        None if between is None else promotion_constraints.exclusion_id(resource, *map(constraints.name_of, between))
    )
    remains = False
    for exclusion in constraints.exclusions:
        if wanted_id is not None and exclusion.identity != wanted_id:
            remains = True
            continue
        agent.host.run(*promotion_constraints.delete_argv(exclusion.identity), timeout=limit)
        agent.report.log(f"{resource}: {exclusion.node} may be promoted again")
    if not remains:
        lasting_file.remove(agent.host, mark_path(resource))
