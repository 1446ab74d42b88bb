"""Convert a cluster with DRBDPrimary resources to one whose guests hold their disks, while the guests run.

Invariant: it is one transaction, which is checked on the very configuration that it changes. The stop of a DRBDPrimary
that has left the configuration hands its role to the running guest, and the guest reloads its parameters.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING

from kvmha.actions.admission import safety
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config import live_description
from kvmha.actions.guest_config.guest_store import query_cluster, read_description
from kvmha.cluster.description import primary_role, render, stored_description
from kvmha.cluster.description.configuration.resources import disk_constraints, promotion_time_s
from kvmha.cluster.description.primary_role import GUEST, PARAMETER, RESOURCE
from kvmha.cluster.description.resource_ids import drbd_clone_id, drbd_device_id
from kvmha.cluster.facts.records import GUEST_AGENT
from kvmha.cluster.state import node_report
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.record import Record
from kvmha.remedy import advise, join, with_remedy
from kvmha.tools.libvirt import hook
from kvmha.tools.pacemaker import cib, crm_resource, crm_simulate
from kvmha.tools.pacemaker.cib import (
    applied_digests,
    configuration_items,
    editor,
    is_true,
    move_constraint,
    node_status,
    parse_timeout_ms,
    pool_disks,
    stale_history,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from kvmha.cluster.description.fields import ClusterDescription
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib import Cib, Document, Element
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus

VERB = "drbd convert"

QUERY_TIMEOUT_S = 30.0
IDLE_TIMEOUT_S = 300.0

RESTING_WORKS = ("", "remove", "site")
"""What the record of a pool's disk may say for weeks."""


class Conversion(Record):
    """What is converted; in a dry run, what would be."""

    is_changed: bool = False
    guests: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    """The DRBDPrimary resources."""


def run_conversion(host: Host, report: Callable[[str], None], *, is_dry_run: bool) -> Conversion:
    """Convert this node's cluster, unless it is converted. Raises UserError, CommandError."""
    with operate(host, VERB, is_dry_run=is_dry_run):
        live = query_cluster(host)
        described, unread = read_description(host, live)
        if described is None and unread:
            raise UserError(unread[0])
        if primary_role.find(live.records) == GUEST:
            return Conversion()
        applied = stored_description.read(live.records)
        if applied is not None and applied.replication.primary == RESOURCE:
            remedy = advise(
                "kvmha cluster apply cluster.yaml",
                condition="set it to guest in cluster.yaml, then run",
                blanks=["cluster.yaml"],
            )
            raise UserError(f"replication.primary: resource in {stored_description.SOURCE}", remedy)
        return convert(host, described or live_description.describe(host, live.records), report, is_dry_run=is_dry_run)


def convert(
    host: Host, described: ClusterDescription, report: Callable[[str], None], *, is_dry_run: bool = False
) -> Conversion:
    """Claim the guests, check, convert, and wait for the cluster. Raises UserError, CommandError."""
    guests = tuple(primary_role.list_ties(query_cluster(host).records))
    with operate(host, VERB, *guests, is_dry_run=is_dry_run) as operation:
        live = query_cluster(host)
        status = safety.query_status(host)
        safety.refuse_without_majority(host, status)
        _refuse([*_node_errors(host, status), *_state_errors(live.records, status)])
        _check_and_edit(host, described, live.copy_tree())
        removed = tuple(primary_role.list_primaries(live.records))
        if operation.proceed(by_transaction=True):
            cib.apply_edit(host, lambda root: _check_and_edit(host, described, root))
            operation.remedy = "the configuration is converted; see " + advise("kvmha status")
            report("the configuration is converted; waiting for the cluster")
            crm_resource.wait_idle(host, timeout=IDLE_TIMEOUT_S * described.timing.patience)
            safety.confirm_majority(host)
        return Conversion(is_changed=True, guests=guests, removed=removed)


def _refuse(errors: list[str]) -> None:
    if errors:
        raise UserError(join("\n", errors))


def _check_and_edit(host: Host, described: ClusterDescription, root: Element) -> None:
    before = cib.load(cib.format_tree(root))
    _refuse([*_work_errors(before), *_configuration_errors(before)])
    edit(root, described)
    removed = primary_role.list_primaries(before.records)
    # A role that is about to move would stay behind.
    changes = (*crm_simulate.simulate(host, before.text).disruptions(*removed),) if removed else ()
    changes = changes or tuple(
        change
        for change in crm_simulate.simulate(host, cib.format_tree(root)).disruptions()
        if change.action not in ("start", "promote") and change.subject not in removed
    )
    remedy = "let the cluster finish that, or see " + advise("kvmha status")
    _refuse(
        [
            with_remedy(f"{each.subject}: the cluster would {each.action} it: {each.reason or 'placement'}", remedy)
            for each in changes
        ]
    )


# ------------------------------------------------------------------- refusals


def _node_errors(host: Host, status: ClusterStatus) -> Iterator[str]:
    """Yield the nodes that are away, or that may have an agent which does not know the new form."""
    members = [node for node in status.nodes if node.kind in ("", "member")]
    here = safety.own_node(host, status)
    reports = node_report.query_reports(host, [node.name for node in members])
    for node in members:
        if not node.is_online:
            yield f"{node.name}: offline, and it may have an earlier kvmha (start it first)"
        elif node.name in reports and node.name != here and reports[node.name].facts.has_libvirt_hook:
            continue
        elif not (hook.is_installed(host) if node.name == here else _has_hook(host, here, node.name)):
            remedy = (
                hook.REMEDY
                if node.name == here
                else f"{hook.REMEDY}; then run " + advise("kvmha cluster facts", node=node.name, place="there")
            )
            yield with_remedy(f"{node.name}: has not reported that it has {hook.PATH}", remedy)


def _has_hook(host: Host, here: str, node: str) -> bool:
    """Ask a node whose report is older than its upgrade."""
    # Without --dry-run the node would publish its answer too.
    question = ("kvmha", "cluster", "facts", "--node", node, "--format", "2", "--dry-run")
    try:
        facts = NodeAccess(host, here).query_json(node, *question, timeout=QUERY_TIMEOUT_S)
    except (CommandError, UserError):
        return False
    return isinstance(facts, dict) and facts.get("has_libvirt_hook") is True


def _state_errors(live: Cib, status: ClusterStatus) -> Iterator[str]:
    """Yield the guests and roles on which the cluster would not act."""
    for name in (*primary_role.list_ties(live), *primary_role.list_primaries(live)):
        seen = status.resource(name)
        if seen is not None and (seen.is_failed or seen.is_blocked):
            yield with_remedy(f"{name}: has failed", "see " + advise("kvmha status"))
        elif seen is not None and not seen.is_managed:
            yield f"{name}: the cluster does not manage it (end the maintenance first)"


def _work_errors(before: Document) -> Iterator[str]:
    """Yield what is under way, or was interrupted."""
    live = before.records
    root = before.root
    own = {*primary_role.list_ties(live), *primary_role.list_primaries(live)}
    for each in node_status.operation_results(root):
        if each.resource in own and each.rc == node_status.PENDING and not each.interval_ms:
            yield f"{each.resource}: {each.operation} is under way on {each.node} (wait for its end)"
    for name in sorted(own.intersection(move_constraint.constrained_resources(root))):
        yield f"{name}: has a constraint of kvmha migrate (wait until the migration ends, or migrate it again)"
    for disk in pool_disks.read(live).values():
        if disk.kind == "drbd" and disk.work not in RESTING_WORKS:
            yield (
                with_remedy(
                    f"{disk.name}: a command has not finished its {disk.work}",
                    "wait, or repeat that command",
                    "see " + advise("kvmha disk list"),
                )
            )


def _configuration_errors(before: Document) -> Iterator[str]:
    """Yield what would be lost with the DRBDPrimary resources."""
    live = before.records
    primaries = primary_role.list_primaries(live)
    for role, disk in primaries.items():
        primary = live.resource(role)
        replica = live.resource(drbd_device_id(disk))
        assert primary is not None
        if primary.parent or replica is None or replica.parent != drbd_clone_id(disk):
            yield f"{role}: differs from what cluster.yaml creates (expected in no group, beside {drbd_clone_id(disk)})"
            continue
        for name, value in primary.params.items():
            if replica.params.get(name) != value:
                yield f"{role}: has {name}={value}, but {replica.id} does not (set it there too, or remove it)"
    for item in configuration_items.items(live).values():
        roles = [name for name in item.refers if name in primaries]
        if not roles or _is_own(item, live):
            continue
        if item.id.startswith("drbd-fence-"):
            yield (
                with_remedy(
                    f"{primaries[roles[0]]}: a replica is behind",
                    item.id,
                    "wait until " + advise("kvmha drbd status", "shows no problem"),
                )
            )
        elif "-being-made" in item.id:
            yield with_remedy(
                f"{primaries[roles[0]]}: is being made or moved",
                "wait, or repeat that command",
                "see " + advise("kvmha disk list"),
            )
        else:
            yield (
                f"{item.id}: refers to {roles[0]}, which would be removed (remove the constraint, or make it refer to "
                "the guest)"
            )


def _is_own(item: configuration_items.Item, live: Cib) -> bool:
    """Tell whether cluster.yaml makes a constraint about a DRBDPrimary, for a guest that can hold disks itself."""
    primaries = primary_role.list_primaries(live)
    ties = primary_role.list_ties(live)
    role = next(name for name in item.refers if name in primaries)
    others = [name for name in item.refers if name not in primaries]
    if item.kind != configuration_items.CONSTRAINT or len(item.refers) > 2:
        return False
    if not others:
        is_ticket = any(each.id == item.id for each in live.tickets)
        return is_ticket or len(item.refers) == 2 or item.id in (f"{role}-score", f"{role}-known")
    other = live.resource(others[0])
    is_guest = other is not None and other.agent == GUEST_AGENT and not other.parent
    is_tied = is_guest and primaries[role] in ties.get(others[0], ())
    return is_tied or others[0] in (drbd_clone_id(primaries[role]), "booth")


# ------------------------------------------------------------------- the edit


def edit(root: Element, described: ClusterDescription) -> None:
    """Convert a configuration. Whatever else was changed by hand stays, and still counts as that."""
    before = cib.read_records(root)
    primaries = primary_role.list_primaries(before)
    ties = primary_role.list_ties(before)
    gone = [
        item.id for item in configuration_items.items(before).values() if primaries.keys() & {item.id, *item.refers}
    ]
    for element in root.findall("configuration/resources/*") + root.findall("configuration/constraints/*"):
        if element.get("id") in gone:
            editor.remove(element)
    described = primary_role.with_form(described, GUEST)
    guests = [each for each in live_description.list_guests(before) if primaries and each.name in ties]
    wanted = cib.load(render.render_guests(described.replace(guests=tuple(guests)))).root
    digests = applied_digests.read(before)
    made = []
    for guest in guests:
        _change_guest(root, before, guest.name, guest.disks, described)
        for constraint in disk_constraints(guest, described):
            new = copy.deepcopy(editor.require_element(wanted, constraint.id))
            editor.replace_or_append(root, editor.find_or_add_section(root, "constraints"), new)
            made += [constraint.id] if guest.name in digests else []
    clones = [drbd_clone_id(disk) for disk in primaries.values()]
    for clone in clones:
        editor.set_value(root, editor.require_element(root, clone), "meta_attributes", "notify", None)
    applied_digests.follow(root, before, (*gone, *made, *ties, *clones))
    primary_role.write(root, GUEST)


def _change_guest(root: Element, live: Cib, name: str, disks: tuple[str, ...], described: ClusterDescription) -> None:
    """Name a guest's disks, give its start the time to promote them, and let it stay after a failed migration."""
    element = editor.require_element(root, name)
    resource = live.resource(name)
    assert resource is not None
    stale_history.remove_probe_copy(root, name)
    named = {*disks, *primary_role.list_named(resource)}
    editor.set_value(root, element, "instance_attributes", PARAMETER, " ".join(sorted(named)))
    for start in element.iterfind("operations/op[@name='start']"):
        if milliseconds := parse_timeout_ms(start.get("timeout", "")):
            start.set("timeout", f"{milliseconds // 1000 + promotion_time_s(described) * described.timing.patience}s")
    can_stay = (
        is_true(live.effective(resource).meta.get("allow-migrate", "")) and described.migration.given_up == "stay"
    )
    if can_stay:
        for migration in element.iterfind("operations/op[@name='migrate_to']"):
            migration.set("on-fail", migration.get("on-fail", "block"))
