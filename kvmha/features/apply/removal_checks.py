"""Why two nodes cannot go on without the third: their votes, their room, and data that only the third has."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.actions.admission import room_check
from kvmha.actions.guest_config import live_description
from kvmha.actions.pools import held_disks
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.fields.nodes import HIGHEST_NODE_ID
from kvmha.cluster.description.resource_ids import drbd_clone_id
from kvmha.cluster.state import stopped_resources
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.apply import corosync_items, corosync_nodes
from kvmha.features.apply.apply_plan import ApplyPlan, WantedCluster
from kvmha.features.apply.apply_steps import ApplyOptions
from kvmha.features.apply.new_cluster import quorum_device_host
from kvmha.policy.disks.disk_places import OWN
from kvmha.policy.guests.firmware_copies import FirmwareRecord
from kvmha.remedy import advise, with_remedy
from kvmha.store.blocks import FIRMWARE
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib, crm_simulate, removed_nodes
from kvmha.tools.pacemaker.cib import disk_records, own_properties

KNOWN_VOTES = ("provider", "wait_for_all", *corosync_nodes.PAIR_KEYS)
"""The keys of quorum with which a reload makes a pair; auto_tie_breaker, for one, stays in force over two_node."""


def corosync_errors(conf: str, wanted: WantedCluster, plan: ApplyPlan, path: str) -> Iterator[str]:
    """Yield what else the description would change of the nodes and their votes."""
    for name, own in corosync_nodes.find_other_ids(conf, wanted.corosync).items():
        if own.isdecimal() and int(own) <= HIGHEST_NODE_ID:
            yield f"{name}: has the id {own}, which cannot change (add id: {own} to that node in {path})"
    subjects = [f"node {name}.ring" for name in wanted.description.node_ids]
    subjects += ["quorum device."] if quorum_device_host(conf) else []
    changes = (change for each in plan.to_do() if each.item.id == corosync_items.ID for change in each.fields)
    if others := [change.field for change in changes if change.field.startswith(tuple(subjects))]:
        yield f"{path}: also changes {', '.join(others)} (change that after the node has left)"
    for key, _value in corosync_conf.parse(conf).section("quorum").values:
        if key not in KNOWN_VOTES:
            yield f"corosync.conf: quorum.{key} does not suit a pair (remove it first, with the cluster stopped)"


def data_errors(live: LiveCluster, described: ClusterDescription, node: str) -> Iterator[str]:
    """Yield the data of which the other nodes have no current copy."""
    yield from _replica_errors(live, described, node)
    for record in disk_records.read(live.root).values():
        own = sorted(path for path, place in record.places.items() if place == OWN)
        if own and record.nodes == (node,):
            yield f"{node}: only it has {', '.join(own)} (move these disks into a pool, or remove their guest)"
    for guest, state in FIRMWARE.find_all(own_properties.read(live.records, FIRMWARE), FirmwareRecord).items():
        holders = [name for name, generation in state.copies.items() if generation >= state.generation]
        # Those of a running guest go with it.
        if holders == [node] and live.records.resource(guest) and not live.status.nodes_of(guest):
            remedy = advise(f"kvmha guest start {guest}", "copies them")
            yield with_remedy(f"{guest}: only {node} has its newest UEFI variables and TPM", remedy)


def _replica_errors(live: LiveCluster, described: ClusterDescription, node: str) -> Iterator[str]:
    names = tuple(described.node_ids)
    for disk in described.drbd:
        clone = drbd_clone_id(disk.name)
        banned = {each.node for each in live.records.locations if (each.resource, each.score) == (clone, "-INFINITY")}
        if live.records.resource(clone) is None or node in banned:
            continue
        holders = [each for each in live.status.nodes if each.name in (disk.nodes or names)]
        lacking = [each.name for each in holders if not held_disks.is_current_on(each.attributes, [disk.name])]
        if lacking:
            problem = f"{disk.name}: no current replica on {', '.join(lacking)}, which has to do without {node}'s"
            yield with_remedy(problem, "see " + advise("kvmha drbd status"))
        elif described.replication.fencing == "dont-care":
            yield f"{disk.name}: has no quorum in a pair, and no fencing (leave replication.fencing out)"


def placement_errors(
    live: LiveCluster, described: ClusterDescription, plan: ApplyPlan, node: str, options: ApplyOptions
) -> Iterator[str]:
    """Yield what would stop, restart or lose its second node once the plan is carried out and the node is gone."""
    host = live.host
    if plan.refused:
        yield f"Pacemaker refuses the result: {'; '.join(plan.refused)}"
        return
    before, after = (
        cib.load(text).edited(lambda root: removed_nodes.simulate(root, node)) for text in (plan.before, plan.result)
    )
    for guest in live_description.list_guests(cib.parse(plan.result)):
        if guest.nodes == (node,):
            remedy = advise(("kvmha", "guest", "set", guest.name, f"nodes=[{', '.join(described.node_ids)}]"))
            yield with_remedy(f"{guest.name}: may run only on {node}", remedy)
    devices = {each.id for each in (*before.records.primitives(), *after.records.primitives()) if each.is_fence_device}
    stopped = stopped_resources.predict_stopped(host, after.text) or {}
    for name, reason in stopped.items():
        if live.status.nodes_of(name) and name not in devices:
            yield f"{name}: would not run without {node}: {reason}"
    anyway = {(change.action, change.subject) for change in crm_simulate.simulate(host, before.text).disruptions()}
    for change in () if options.allows_restart else crm_simulate.simulate(host, after.text).disruptions():
        is_new = change.action not in ("start", "promote") and (change.action, change.subject) not in anyway
        if is_new and change.subject not in devices:
            yield f"{change.subject}: the description would {change.action} it (--allow-restart permits that)"
    room = room_check.ConfigurationChange(
        before=plan.before,
        after=after.text,
        subject=f"node remove {node}",
        is_overridden=options.is_overridden,
        is_dry_run=options.is_dry_run,
    )
    for objection in room_check.find_objections(host, room):
        if options.is_overridden:
            options.warn(objection)
        else:
            yield with_remedy(f"without {node}: {objection}", "--override continues")
