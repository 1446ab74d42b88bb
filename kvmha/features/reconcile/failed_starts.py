"""Have the cluster try again what has failed on this node: a start, or so many monitors that it has given up.

Invariant: that disturbs nothing that runs.
"""

from __future__ import annotations

from kvmha import FAILED_DISK_PREFIX
from kvmha.actions.command_frame import claims
from kvmha.cluster.facts import Facts
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.reconcile import causes
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.retries import AGAIN_S, Retries
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.tools.pacemaker import cib, consent, crm_resource, crm_simulate
from kvmha.tools.pacemaker.cib import Document, Resource, node_status, simulated_events, target_role
from kvmha.tools.pacemaker.crm_attribute import Attribute
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

TIMEOUT_S = 30.0

START_AGAIN_S = 70.0
"""With a turn of the timer before and after it, the next attempt comes within two minutes."""

RETRIED = ("start", "monitor", "promote")


@on.change_of(*on.CAUSES)
def retry_starts(live: LiveCluster, facts: Facts, retries: Retries) -> bool:
    """Retry what is due; tell whether no failure keeps anything from this node. Raises CommandError, OSError."""
    host = live.host
    failed = _list_failed(live.document, live.status, live.here)
    due = [
        each
        for each in failed
        if retries.is_due(_name_start(each), _find_cause(live, facts, each), _choose_pause(live, each))
    ]
    if not due:
        return not failed
    # The look at the causes may have taken long.
    document = LiveCluster(host).document
    still_failed = _list_failed(document, live.refresh_status(), live.here)
    claimed = {guest for claim in claims.query(live.access) for guest in claim.guests}
    if not LiveCluster(host, document).is_quiet():
        return False
    for resource in due:
        if resource in still_failed and resource.id not in claimed and not _would_disturb(live, document, resource.id):
            _retry(live, document, resource, retries)
    return False


def _choose_pause(live: LiveCluster, resource: Resource) -> float:
    """Return the seconds between two attempts: a replica on a dead disk waits for a person, and not for them."""
    attributes = node_status.transient_attributes(live.root).get(live.here, {})
    has_dead_disk = FAILED_DISK_PREFIX + resource.params.get("drbd_resource", "") in attributes
    return AGAIN_S if has_dead_disk else START_AGAIN_S


def _name_start(resource: Resource) -> str:
    return f"start of {resource.id}"


def _retry(live: LiveCluster, document: Document, resource: Resource, retries: Retries) -> None:
    """Have the failures forgotten; or allow one more, where that would only bring a whole round of new ones."""
    host = live.host
    counts = _read_counts(document, live.here, resource)
    has_run = _read_failures(document, live.here)[resource.id] != "start"
    is_likely_to_fail = has_run or retries.was_tried(_name_start(resource))
    threshold = _read_threshold(resource)
    retries.note_attempt(_name_start(resource))
    if not (is_likely_to_fail and 1 < threshold <= sum(counts.values())):
        crm_resource.refresh(host, resource.id, node=live.here, timeout=TIMEOUT_S, is_alone=True)
        return
    # Pacemaker adds up the counts of all operations.
    *others, highest = sorted(counts, key=counts.__getitem__)
    for name, value in {**dict.fromkeys(others, ""), highest: str(threshold - 1)}.items():
        Attribute("--node", live.here, "--name", name, "--lifetime", "reboot").write(host, value, timeout=TIMEOUT_S)


def _list_failed(document: Document, status: ClusterStatus, here: str) -> list[Resource]:
    """Return the resources that are wanted, are stopped here, and may be kept from this node by their failures.

    One that has recovered on another node, and is still allowed here, keeps the record of its failure.
    """
    node = status.node(here)
    if node is None or not node.takes_guests:
        return []
    failures = _read_failures(document, here)
    failed = []
    for resource in (document.records.effective(each) for each in document.records.primitives() if each.id in failures):
        places = [each.nodes for each in status.resources if each.name.partition(":")[0] == resource.id]
        if any(here in nodes for nodes in places) or target_role.is_stopped(document.records, resource):
            continue
        # Its administrator wants to look at it first.
        if any(op.name == failures[resource.id] and op.on_fail == "stop" for op in resource.operations):
            continue
        is_barred = sum(_read_counts(document, here, resource).values()) >= _read_threshold(resource)
        # A clone has a place for each instance.
        is_missing = not all(places)
        is_kept_out = is_barred or is_missing or failures[resource.id] == "start" or resource.is_fence_device
        if is_kept_out and consent.may_act(document, status, resource.id):
            failed.append(resource)
    return failed


def _read_failures(document: Document, node: str) -> dict[str, str]:
    """Return by resource the operation that has failed last on a node, if a new start may end that failure."""
    failures = node_status.failed_operations(document.root)
    return {each.resource: each.operation for each in failures if each.node == node and each.operation in RETRIED}


def _read_counts(document: Document, node: str, resource: Resource) -> dict[str, int]:
    attributes = node_status.transient_attributes(document.root).get(node, {})
    prefix = f"fail-count-{resource.id}#"
    return {name: parse_score(count) or 0 for name, count in attributes.items() if name.startswith(prefix)}


def _read_threshold(resource: Resource) -> int:
    return parse_score(resource.meta.get("migration-threshold", "")) or INFINITY


def _find_cause(live: LiveCluster, facts: Facts, resource: Resource) -> str:
    try:
        return causes.why_no_start(live, facts, resource)
    except UserError as error:
        # Such as a definition on a share that is away.
        return str(error)


def _would_disturb(live: LiveCluster, document: Document, name: str) -> bool:
    """Tell whether anything but a fence device would stop or move, such as a guest that is drawn to this node."""
    root = document.copy_tree()
    simulated_events.clear_fail_counts(root, live.here, name)
    simulated_events.forget_history(root, live.here, name)
    planned = crm_simulate.simulate(live.host, cib.format_tree(root))
    devices = {each.id for each in document.records.primitives() if each.is_fence_device}
    harmful = tuple(each for each in planned.changes if each.action != "start" and each.subject not in devices)
    return crm_simulate.adds_disruptions(live.host, document.text, planned.replace(changes=harmful))
