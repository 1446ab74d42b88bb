"""Ask, before a guest moves, where the cluster would place guests then, and after the loss of a host."""

from __future__ import annotations

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state import cluster
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.pacemaker_move import add_move_constraint
from kvmha.host import CommandError
from kvmha.policy import placement
from kvmha.policy.migration_preflight import SchedulerPlacement
from kvmha.policy.placement import PlacementCluster, admission
from kvmha.store import decision_journal
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from kvmha.tools.pacemaker.cib import move_constraint, simulated_events

SIMULATION_TIMEOUT_S = 30.0
"""Seconds for one plan; a cluster of 2,000 resources takes a part of that."""

PLANNED_STATUS = "revised_cluster_status"
"""The element of crm_simulate's XML with the status after the transition."""


def predict_placement(context: MigrationContext, guest: GuestResource, target: str) -> SchedulerPlacement:
    """Return where Pacemaker's scheduler would have a guest while a constraint asks for a node, and after that."""
    root = context.document.copy_tree()
    if guest.blocked_on:
        simulated_events.forget_failed_migration(root, guest.blocked_on, guest.name)
    add_move_constraint(root, context, guest, target, is_cold=False)
    placing = SchedulerPlacement(held_by=guest.pinning_constraint)
    try:
        with crm_simulate.temporary_folder() as folder:
            transition = _simulate(context, cib.format_tree(root), folder)
            # Where a fence device runs makes no difference to anybody.
            fences = (each.id for each in context.records.primitives() if each.agent.startswith(cib.STONITH))
            expected = (guest.name, *guest.required_resources, *fences)
            also = tuple(
                f"{change.action} {change.subject}"
                for change in transition.disruptions()
                if change.subject not in expected
            )
            how = next((change.action for change in transition.changes if change.subject == guest.name), "")
            placing = placing.replace(asked=_planned_nodes(transition, guest), how=how, also=also)
            planned_cib = context.host.read_bytes(f"{folder}/{crm_simulate.AFTER}", crm_simulate.GRAPH_LIMIT)
            after = cib.parse_tree(planned_cib.decode())
            move_constraint.remove(after, guest.name)
            return placing.replace(later=_planned_nodes(_simulate(context, cib.format_tree(after), folder), guest))
    except (CommandError, UserError, OSError):
        # The move itself will tell.
        return placing


def _simulate(context: MigrationContext, text: str, folder: str) -> crm_simulate.Transition:
    return crm_simulate.transition(context.host, text, folder=folder, timeout=SIMULATION_TIMEOUT_S)


def _planned_nodes(transition: crm_simulate.Transition, guest: GuestResource) -> tuple[str, ...] | None:
    status = crm_mon.parse_part(transition.text, PLANNED_STATUS, is_quorate=True)
    resource = status.resource(guest.name) if status is not None else None
    return resource.nodes if resource is not None else None


def move_refusals(context: MigrationContext, guest: str, target: str, *, is_forced: bool = False) -> tuple[str, ...]:
    """Return why a possible move should be refused: another guest would lose its place after the loss of a host."""
    plan = _gather_placement(context)
    if plan is None:
        return ()
    if context.copies_disks:
        # The preflight has looked for what the target lacks beside the disks.
        guests = (
            each.replace(missing={**each.missing, target: ()}) if each.name == guest else each for each in plan.guests
        )
        plan = plan.replace(guests=tuple(guests))
    after = admission.move_guest(plan, guest, target)
    answer = admission.judge_admission(plan, after)
    refusals = () if answer.is_admitted else tuple(reason.said for reason in answer.reasons)
    if not context.is_dry_run:
        decision_journal.record(
            context.host,
            "admission",
            {"before": plan, "after": after},
            answer,
            subject=f"migrate {guest} {target}",
            summary="; ".join(refusals) or "admitted",
            guests=(guest,),
            alternatives=placement.rank_hosts(plan, guest),
            overridden=bool(refusals) and is_forced,
        )
    return refusals


def drain_refusals(context: MigrationContext, node: str, *, is_forced: bool = False) -> tuple[str, ...]:
    """Return why a drain should be refused: the other nodes have no place for a guest."""
    plan = _gather_placement(context)
    if plan is None:
        return ()
    reasons = admission.why_not_drain(plan, node)
    refusals = tuple(reason.said for reason in reasons)
    if not context.is_dry_run:
        decision_journal.record(
            context.host,
            "drain",
            {"cluster": plan, "host": node},
            reasons,
            subject=f"drain {node}",
            summary="; ".join(refusals) or "admitted",
            guests=sorted(guest.name for guest in plan.guests if guest.node == node),
            overridden=bool(refusals) and is_forced,
        )
    return refusals


def _gather_placement(context: MigrationContext) -> PlacementCluster | None:
    """Return the cluster as placement sees it; None if that is not known, which refuses nothing."""
    try:
        nodes = cluster.gather_definitions(context.host, context.document.text)
        now = context.host.wall_clock()
        facts = facts_from_files(cib=context.document.text, nodes=nodes, source="live", cib_source="live", now=now)
        snapshot = cluster.build_snapshot(facts, context.document.root, context.status, source="live", at=None)
    except (CommandError, UserError):
        return None
    plan = placement.cluster_from_snapshot(cluster.with_own_votes(context.host, snapshot))
    return plan if has_all_sizes(plan) else None


def has_all_sizes(plan: PlacementCluster) -> bool:
    """Tell whether the memory of all hosts and guests is known.

    Where one is not, placement lets no guest go anywhere; whether this one fits, its preflight has asked libvirt.
    """
    return all(host.memory_mib is not None for host in plan.hosts) and all(
        guest.memory_mib is not None for guest in plan.guests
    )
