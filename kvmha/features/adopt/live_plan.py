"""The plan of an adoption for the running cluster, checked by the new agents before anything is changed."""

from __future__ import annotations

import functools

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.adopt import adopt_plan, adopt_steps
from kvmha.features.adopt.adopt_plan import AdoptPlan
from kvmha.features.adopt.start_places import StartPlaces
from kvmha.features.adopt.start_proof import StartProof
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.tools.pacemaker import crm_resource

QUERY_TIMEOUT_S = 60.0


def make_plan(host: Host, resources: tuple[str, ...], direction: str) -> AdoptPlan:
    """Return the plan for these resources, or without any for all. Raises UserError, CommandError."""
    live = LiveCluster(host).require()

    @functools.cache
    def parameters_of(agent: str) -> frozenset[str] | None:
        return crm_resource.parameters(host, agent, timeout=QUERY_TIMEOUT_S)

    before = adopt_steps.read_originals(host), adopt_steps.read_original_utilization(host)
    plan = adopt_plan.make_plan(live.records, resources, direction, parameters_of, *before)
    proof = StartProof(NodeAccess(host), StartPlaces(live.text, live.status))
    # A refusal would leave what an interrupted run has replaced in maintenance.
    return plan.replace(
        swaps=tuple(swap if swap.refusals or swap.is_done else proof.check(swap) for swap in plan.swaps)
    )
