"""Have the cluster forget a start that has failed on this node, when its cause is over.

Invariant: that disturbs nothing that runs.
"""

from __future__ import annotations

from kvmha.actions.command_frame import claims
from kvmha.cluster.facts import Facts
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.reconcile import causes
from kvmha.features.reconcile.retries import Retries
from kvmha.tools.pacemaker import cib, consent, crm_resource, crm_simulate
from kvmha.tools.pacemaker.cib import Document, Resource, node_status, simulated_events, target_role
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.pacemaker.quiet_edit import is_quiet

TIMEOUT_S = 30.0


def retry_starts(context: MigrationContext, facts: Facts, retries: Retries) -> bool:
    """Do that; tell whether no start has failed here. Raises CommandError, OSError."""
    host = context.host
    failed = _list_failed(context.document, context.status, context.here)
    due = [each for each in failed if retries.is_due(f"start of {each.id}", _find_cause(context, facts, each))]
    if not due:
        return not failed
    # The look at the causes may have taken long.
    live = cib.query_document(host)
    still_failed = _list_failed(live, context.refresh(), context.here)
    claimed = {guest for claim in claims.query(context.access) for guest in claim.guests}
    if not is_quiet(host, live):
        return False
    for resource in due:
        if resource in still_failed and resource.id not in claimed and not _would_disturb(context, live, resource.id):
            retries.note_attempt(f"start of {resource.id}")
            crm_resource.refresh(host, resource.id, node=context.here, timeout=TIMEOUT_S, is_alone=True)
    return False


def _list_failed(live: Document, status: ClusterStatus, here: str) -> list[Resource]:
    """Return the resources that are wanted, have failed to start here, and are stopped here.

    A fence device is stopped by one failed monitor too.
    """
    node = status.node(here)
    if node is None or not node.takes_guests:
        return []
    devices = {each.id for each in live.records.primitives() if each.is_fence_device}
    failures = (each for each in node_status.failed_operations(live.root) if each.node == here)
    names = {each.resource for each in failures if each.operation == "start" or each.resource in devices}
    names -= {each.name.partition(":")[0] for each in status.resources if here in each.nodes}
    resources = (live.records.effective(each) for each in live.records.primitives() if each.id in names)
    return [
        each
        for each in resources
        if not target_role.is_stopped(live.records, each) and consent.may_act(live, status, each.id)
    ]


def _find_cause(context: MigrationContext, facts: Facts, resource: Resource) -> str:
    try:
        return causes.why_no_start(context, facts, resource)
    except UserError as error:
        # Such as a definition on a share that is away.
        return str(error)


def _would_disturb(context: MigrationContext, live: Document, name: str) -> bool:
    """Tell whether anything but a fence device would stop or move, such as a guest that is drawn to this node."""
    root = live.copy_tree()
    simulated_events.clear_fail_counts(root, context.here, name)
    simulated_events.forget_history(root, context.here, name)
    planned = crm_simulate.simulate(context.host, cib.format_tree(root))
    devices = {each.id for each in live.records.primitives() if each.is_fence_device}
    harmful = tuple(each for each in planned.changes if each.action != "start" and each.subject not in devices)
    return crm_simulate.adds_disruptions(context.host, live.text, planned.replace(changes=harmful))
