"""Where guests may run, why not elsewhere, and whether every host may be lost without a guest being left over.

Invariant: what is promised fits, by bins and not by sums; what is not known speaks against.
"""

from __future__ import annotations

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.placement.host_fit import FILES, find_missing_files, rank_hosts, reasons_against
from kvmha.policy.placement.hosts_and_guests import (
    GuestDemand,
    HostCapacity,
    LossPlan,
    NPlusOne,
    PlacementCluster,
)
from kvmha.policy.placement.loss_plans import PlacementIndex, plan_loss, plan_losses
from kvmha.policy.placement.node_attributes import describe_unchecked
from kvmha.policy.placement.remedies import find_remedies
from kvmha.policy.placement.snapshot_input import (
    COUNTING_STRATEGIES,
    cluster_from_snapshot,
    find_shortages,
)

__all__ = [
    "COUNTING_STRATEGIES",
    "FILES",
    "GuestDemand",
    "HostCapacity",
    "LossPlan",
    "NPlusOne",
    "PlacementCluster",
    "PlacementIndex",
    "cluster_from_snapshot",
    "describe_unchecked",
    "find_missing_files",
    "find_remedies",
    "find_shortages",
    "n_plus_one",
    "plan_loss",
    "plan_losses",
    "rank_hosts",
    "reasons_against",
]

MENDED = 4
"""For how many plans that do not hold a change is looked for; mending the first often mends the rest."""


def n_plus_one(cluster: PlacementCluster | ClusterSnapshot, depth: int = 1) -> NPlusOne:
    """Return the plans for the loss of every host, or with a depth of 2 of every pair, and what would mend them."""
    placement_cluster = cluster_from_snapshot(cluster) if isinstance(cluster, ClusterSnapshot) else cluster
    loss_plans = plan_losses(placement_cluster, depth)
    survey = PlacementIndex(placement_cluster)
    mended = []
    left = MENDED
    for plan in loss_plans.plans:
        if plan.holds or not left:
            mended.append(plan)
            continue
        left -= 1
        mended.append(plan.replace(helps=find_remedies(survey, plan, loss_plans.plans)))
    return loss_plans.replace(plans=tuple(mended))
