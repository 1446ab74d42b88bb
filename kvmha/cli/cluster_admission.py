"""Check whether a change of the configuration leaves a guest without room after the loss of a node."""

from __future__ import annotations

from kvmha import decision_journal
from kvmha.errors import UserError
from kvmha.gather import cluster
from kvmha.gather.stopped_resources import simulate_until_idle
from kvmha.host import CommandError
from kvmha.policy import placement
from kvmha.policy.placement import admission
from kvmha.tools import crm_simulate

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.cluster.apply_plan import ApplyPlan
    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.placement import PlacementCluster


def find_objections(
    host: Host, plan: ApplyPlan, *, name: str, is_overridden: bool, command: str = "cluster apply"
) -> tuple[str, ...]:
    """Return the reasons to refuse a plan, and write the decision into the journal.

    A cluster that is not set up yet and guests of unknown size are none; a scheduler that fails is one.
    """
    if not plan.is_there or plan.refused or not plan.result or not plan.comparison.to_do():
        return ()
    try:
        before, after = (
            cluster.gather_snapshot(host, text, nodes=cluster.gather_definitions(host, text))
            for text in (plan.before, plan.result)
        )
        if not any(node.is_online for node in before.nodes):
            # The cluster was started a moment ago, and has no coordinator yet.
            return ()
        placed_after = with_new_guests_placed(host, plan.result, after)
    except (OSError, CommandError, UserError) as error:
        return (f"not known whether every guest keeps its room: {error}",)
    placed_before = placement.cluster_from_snapshot(before)
    answer = admission.judge_admission(placed_before, placed_after)
    without_place = _guests_without_place(placed_before, placed_after)
    objections = (*(() if answer.is_admitted else (reason.said for reason in answer.reasons)), *without_place)
    decision_journal.record(
        host,
        "admission",
        {"before": placed_before, "after": placed_after},
        answer,
        subject=f"{command} {name}",
        said="; ".join(objections) or "admitted",
        guests=sorted({reason.subject for reason in answer.reasons}),
        overridden=bool(objections) and is_overridden,
    )
    return objections


def with_new_guests_placed(host: Host, cib: str, after: ClusterSnapshot) -> PlacementCluster:
    """Return the cluster of a CIB with each guest that does not run yet where Pacemaker will start it.

    Raises CommandError, UserError and OSError.
    """
    if all(guest.nodes for guest in after.guests):
        return placement.cluster_from_snapshot(after)
    with crm_simulate.temporary_folder() as folder:
        idle = simulate_until_idle(host, cib, folder=folder)
    nodes = {resource.name: resource.nodes for resource in idle.resources}
    resources = tuple(
        resource.replace(nodes=nodes.get(resource.name, ()))
        if resource in after.guests and not resource.nodes
        else resource
        for resource in after.resources
    )
    return placement.cluster_from_snapshot(after.replace(resources=resources))


def _guests_without_place(placed_before: PlacementCluster, placed_after: PlacementCluster) -> tuple[str, ...]:
    """Return a message for each new guest that no node has room for."""
    known_names = {guest.name for guest in placed_before.guests}
    new = [guest for guest in placed_after.guests if guest.name not in known_names and not guest.node]
    return tuple(
        f"{guest.name}: no node has room: {'; '.join(reason.said for reason in reasons)}"
        for guest in new
        for reasons in [
            [reason for choice in placement.rank_hosts(placed_after, guest.name) for reason in choice.reasons]
        ]
        if reasons
        and all(choice.reasons for choice in placement.rank_hosts(placed_after, guest.name))
        and not all(reason.code == "memory-unknown" for reason in reasons)
    )
