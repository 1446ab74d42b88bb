"""The resources by which the cluster runs a disk of a DRBD pool: its device on all nodes, and any DRBDPrimary."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING

from kvmha.actions.pools import held_disks
from kvmha.cluster.description import render
from kvmha.cluster.description.resource_ids import drbd_clone_id, drbd_device_id, drbd_primary_id
from kvmha.host import CommandError
from kvmha.remedy import advise, with_remedy
from kvmha.tools.pacemaker import cib, crm_mon, crm_resource, promotion_constraints
from kvmha.tools.pacemaker.cib import editor, kept_stopped

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from kvmha.cluster.description.fields import ClusterDescription
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib import Element
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus, ResourceStatus

TIMEOUT_S = 60.0
WAIT_S = 900.0
POLL_S = 2.0

CALM_S = 30.0
"""A cluster that begins nothing for so long will not: a replica's score is written at each monitor."""


def _resource_ids(name: str) -> tuple[str, str]:
    return drbd_clone_id(name), drbd_primary_id(name)


def _hold_id(name: str) -> str:
    return f"{drbd_primary_id(name)}-being-made"


def _last_id(name: str) -> str:
    return f"{_hold_id(name)}-stops-last"


def is_configured(root: Element, name: str) -> bool:
    """Tell whether the cluster has the resources of a disk."""
    return editor.find_element(root, drbd_clone_id(name)) is not None


def has_primary(root: Element, name: str) -> bool:
    """Tell whether a resource holds the Primary role of a disk, and not its guest or a command."""
    return editor.find_element(root, drbd_primary_id(name)) is not None


def start_on(
    host: Host, described: ClusterDescription, node: str, guest: str, also: Callable[[Element], None] | None = None
) -> None:
    """Have the cluster run the one DRBD resource of a description, so that a node can use it. Raises CommandError.

    Nothing ties the guest to it yet: with the constraints in the same step, the scheduler would restart the guest.
    But QEMU has the device open while it copies a disk, so on a node that both leave the disk stops last.
    """
    name = described.drbd[0].name
    was_configured = False
    is_held = False
    wanted = cib.load(render.render_drbd(described)).root

    def edit(root: Element) -> None:
        nonlocal was_configured, is_held
        was_configured = is_configured(root, name)
        kept_stopped.cancel_removal(root, _resource_ids(name))
        if not was_configured:
            for section in ("resources", "constraints"):
                for element in wanted.findall(f"configuration/{section}/*"):
                    editor.find_or_add_section(root, section).append(copy.deepcopy(element))
        if also is not None:
            also(root)
        is_held = not has_primary(root, name)
        if not is_held:
            hold = {"id": _hold_id(name), "rsc": drbd_primary_id(name), "node": node, "score": "INFINITY"}
            editor.replace_or_append(
                root, editor.find_or_add_section(root, "constraints"), root.makeelement("rsc_location", hold)
            )
        if root.find(f"configuration/resources//primitive[@id='{guest}']") is not None:
            then = drbd_clone_id(name) if is_held else drbd_primary_id(name)
            last = {
                "id": _last_id(name),
                "kind": "Optional",
                "symmetrical": "false",
                "first": guest,
                "first-action": "stop",
                "then": then,
                "then-action": "stop",
            }
            editor.replace_or_append(
                root, editor.find_or_add_section(root, "constraints"), root.makeelement("rsc_order", last)
            )

    cib.apply_edit(host, edit)
    if was_configured:
        resources = (drbd_clone_id(name),) if is_held else _resource_ids(name)
        for resource in resources:
            forget_failures(host, resource)
    _wait_until_usable(host, described, node, is_held=is_held)


def find_devices(status: ClusterStatus, name: str) -> list[ResourceStatus]:
    """Return the instances of a disk's clone."""
    return [each for each in status.resources if each.name.partition(":")[0] == drbd_device_id(name)]


def is_usable(status: ClusterStatus, name: str, node: str, *, is_held: bool) -> bool:
    """Tell whether a node is the Primary of a disk; for one that ``is_held``, whether it can become that."""
    if is_held:
        seen = status.node(node)
        return seen is not None and seen.is_online and held_disks.is_current_on(seen.attributes, [name])
    primary = status.resource(drbd_primary_id(name))
    return primary is not None and primary.nodes == (node,) and not (primary.pending or primary.is_failed)


def _wait_until_usable(host: Host, described: ClusterDescription, node: str, *, is_held: bool) -> None:
    """Wait until a node can use the disk, and for a while until the other replicas could take over from it.

    One that has not seen its peer yet has no score, and would not be promoted for a guest that has lost its node.
    """
    name = described.drbd[0].name
    replicas = described.drbd[0].nodes
    calm_since = None
    is_ready = False
    for _ in host.poll(WAIT_S, POLL_S):
        status = crm_mon.query_again(host, timeout=TIMEOUT_S)
        is_ready = is_usable(status, name, node, is_held=is_held)
        peers = (each for each in status.nodes if each.name in replicas and each.is_online and not each.is_standby)
        # After a cleanup the device counts as stopped until it is probed, and a guest that is tied to it would restart.
        is_probed = any(node in each.nodes and not each.pending for each in find_devices(status, name))
        if is_ready and is_probed and all(held_disks.is_current_on(each.attributes, [name]) for each in peers):
            break
        calm_since = None if any(each.pending for each in status.resources) else calm_since or host.now()
        if calm_since and host.now() - calm_since > CALM_S * described.timing.patience:
            break
    if not is_ready:
        problem = "has not started a current replica" if is_held else "has not made the disk Primary"
        raise CommandError(
            (f"{name}:",), with_remedy(f"the cluster {problem} on {node}", "see " + advise("kvmha status"))
        )


def forget_failures(host: Host, resource: str) -> None:
    """Let the cluster try a resource again where it has failed. Raises CommandError."""
    host.run(crm_resource.PROGRAM, "--cleanup", "--resource", resource, timeout=TIMEOUT_S)


def release(root: Element, name: str) -> None:
    """Remove the constraints of ``start_on``."""
    for constraint in (editor.find_element(root, each) for each in (_hold_id(name), _last_id(name))):
        if constraint is not None:
            editor.remove(constraint)


def find_dependents(root: Element, name: str) -> list[str]:
    """Return the other resources that need a disk's resources."""
    own = _resource_ids(name)
    constraints = root.findall("configuration/constraints/rsc_colocation")
    return sorted({each.get("rsc", "") for each in constraints if each.get("with-rsc") in own} - set(own))


def remove(host: Host, name: str) -> None:
    """Stop the resources of a disk that nothing has open, and take them out of the cluster. Raises CommandError."""
    ids = _resource_ids(name)
    cib.apply_edit(host, lambda root: kept_stopped.stop_resources(root, ids if has_primary(root, name) else ids[:1]))
    for _ in host.poll(WAIT_S, POLL_S):
        resources = crm_mon.query_again(host, timeout=TIMEOUT_S).resources
        own = (each for each in resources if each.name.partition(":")[0] in (ids[1], drbd_device_id(name)))
        if not any(each.nodes or each.pending for each in own):
            break
    else:
        raise CommandError(
            (f"{name}:",),
            with_remedy("the cluster has not stopped the disk's resources", "see " + advise("kvmha status")),
        )

    def edit(root: Element) -> None:
        for element in list(_find_parts(root, name)):
            editor.remove(element)

    cib.apply_edit(host, edit)


def _find_parts(root: Element, name: str) -> Iterator[Element]:
    """Yield the resources of a disk, the constraints that name them, and those of its fence handler."""
    ids = _resource_ids(name)
    nodes = [node.get("uname", "") for node in root.findall("configuration/nodes/node")]
    exclusions = {promotion_constraints.exclusion_id(name, one, other) for one in nodes for other in nodes}
    yield from (element for element in root.findall("configuration/resources/*") if element.get("id") in ids)
    for constraint in root.findall("configuration/constraints/*"):
        named = (constraint.get(attribute) for attribute in ("rsc", "with-rsc", "first", "then"))
        if constraint.get("id") in exclusions or any(resource in ids for resource in named):
            yield constraint
