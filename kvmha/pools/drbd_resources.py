"""The resources by which the cluster runs a disk of a DRBD pool: its device on all nodes, and its Primary role."""

from __future__ import annotations

import copy

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.description import render
from kvmha.description.resource_ids import drbd_clone_id, drbd_device_id, drbd_primary_id
from kvmha.host import CommandError
from kvmha.tools.pacemaker import cib, crm_mon, crm_resource
from kvmha.tools.pacemaker.cib import editor, kept_stopped

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.description.fields import ClusterDescription
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib import Element

TIMEOUT_S, WAIT_S, POLL_S = 60.0, 900.0, 2.0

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


def start_on(host: Host, described: ClusterDescription, node: str, guest: str) -> None:
    """Have the cluster run the one DRBD resource of a description, Primary on that node. Raises CommandError.

    Nothing ties the guest to it yet: with the constraints in the same step, the scheduler would restart the guest.
    But QEMU has the device open while it copies a disk, so on a node that both leave the Primary role stops last.
    """
    name, was_configured = described.drbd[0].name, [False]
    wanted = cib.load(render.render_drbd(described)).root

    def edit(root: Element) -> None:
        was_configured[0] = is_configured(root, name)
        kept_stopped.cancel_removal(root, _resource_ids(name))
        for section in () if was_configured[0] else ("resources", "constraints"):
            for element in wanted.findall(f"configuration/{section}/*"):
                editor.find_or_add_section(root, section).append(copy.deepcopy(element))
        hold = {"id": _hold_id(name), "rsc": drbd_primary_id(name), "node": node, "score": "INFINITY"}
        editor.replace_or_append(root, editor.find_or_add_section(root, "constraints"),
                                 root.makeelement("rsc_location", hold))  # fmt: skip
        if root.find(f"configuration/resources//primitive[@id='{guest}']") is not None:
            last = {"id": _last_id(name), "kind": "Optional", "symmetrical": "false", "first": guest,
                    "first-action": "stop", "then": drbd_primary_id(name), "then-action": "stop"}  # fmt: skip
            editor.replace_or_append(root, editor.find_or_add_section(root, "constraints"),
                                     root.makeelement("rsc_order", last))  # fmt: skip

    cib.apply_edit(host, edit)
    if was_configured[0]:
        for resource in _resource_ids(name):
            forget_failures(host, resource)
    _wait_for_primary(host, described, node)


def _wait_for_primary(host: Host, described: ClusterDescription, node: str) -> None:
    """Wait until a node is the Primary, and for a while until the other replicas could take over from it.

    One that has not seen its peer yet has no score, and would not be promoted for a guest that has lost its node.
    """
    name, replicas = described.drbd[0].name, described.drbd[0].nodes
    calm_since, is_primary = None, False
    for _ in host.poll(WAIT_S, POLL_S):
        status = crm_mon.query_again(host, timeout=TIMEOUT_S)
        primary = status.resource(drbd_primary_id(name))
        is_primary = primary is not None and primary.nodes == (node,) and not (primary.pending or primary.is_failed)
        peers = (each for each in status.nodes if each.name in replicas and each.is_online and not each.is_standby)
        # After a cleanup the device counts as stopped until it is probed, and a guest that is tied to it would restart.
        devices = (each for each in status.resources if each.name.partition(":")[0] == drbd_device_id(name))
        is_probed = any(node in each.nodes and not each.pending for each in devices)
        if is_primary and is_probed and all(each.attributes.get(f"{PROMOTION_SCORE_PREFIX}{name}") for each in peers):
            break
        calm_since = None if any(each.pending for each in status.resources) else calm_since or host.now()
        if calm_since and host.now() - calm_since > CALM_S * described.timing.patience:
            break
    if not is_primary:
        raise CommandError((f"{name}:",), f"the cluster does not make it Primary on {node} (see kvmha status)")


def forget_failures(host: Host, resource: str) -> None:
    """Let the cluster try a resource again where it has failed. Raises CommandError."""
    host.run(crm_resource.PROGRAM, "--cleanup", "--resource", resource, timeout=TIMEOUT_S)


def release(root: Element, name: str) -> None:
    """Let the Primary role leave the node of ``start_on``."""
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
    cib.apply_edit(host, lambda root: kept_stopped.stop_resources(root, ids))
    for _ in host.poll(WAIT_S, POLL_S):
        resources = crm_mon.query_again(host, timeout=TIMEOUT_S).resources
        own = (each for each in resources if each.name.partition(":")[0] in (ids[1], drbd_device_id(name)))
        if not any(each.nodes or each.pending for each in own):
            break
    else:
        raise CommandError((f"{name}:",), "the cluster does not stop its resources (see kvmha status)")

    def edit(root: Element) -> None:
        for element in list(_find_parts(root, ids)):
            editor.remove(element)

    cib.apply_edit(host, edit)


def _find_parts(root: Element, ids: tuple[str, ...]) -> Iterator[Element]:
    """Yield these resources, and the constraints that name them."""
    yield from (element for element in root.findall("configuration/resources/*") if element.get("id") in ids)
    for constraint in root.findall("configuration/constraints/*"):
        if any(constraint.get(attribute) in ids for attribute in ("rsc", "with-rsc", "first", "then")):
            yield constraint
