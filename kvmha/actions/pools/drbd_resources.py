"""The clone by which the cluster runs a disk of a DRBD pool on all its nodes."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator

from kvmha.actions.pools import held_disks
from kvmha.cluster.description import render
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.resource_ids import drbd_clone_id, drbd_device_id
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.remedy import advise, with_remedy
from kvmha.tools.pacemaker import cib, crm_resource, promotion_constraints
from kvmha.tools.pacemaker.cib import Element, editor, kept_stopped
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, ResourceStatus

TIMEOUT_S = 60.0
WAIT_S = 900.0
POLL_S = 2.0

CALM_S = 30.0
"""A cluster that begins nothing for so long will not: a replica's score is written at each monitor."""


def _last_id(name: str) -> str:
    # An interrupted command of kvmha 0.4 leaves this id too.
    return f"primary-{name}-being-made-stops-last"


def is_configured(root: Element, name: str) -> bool:
    """Tell whether the cluster has the resources of a disk."""
    return editor.find_element(root, drbd_clone_id(name)) is not None


def start_on(
    host: Host, described: ClusterDescription, node: str, guest: str, also: Callable[[Element], None] | None = None
) -> None:
    """Have the cluster run the one DRBD resource of a description, so that a node can use it. Raises CommandError.

    Nothing ties the guest to it yet: with the constraints in the same step, the scheduler would restart the guest.
    But QEMU has the device open while it copies a disk, so on a node that both leave the disk stops last.
    """
    name = described.drbd[0].name
    wanted = cib.load(render.render_drbd(described)).root

    def edit(root: Element) -> bool:
        was_configured = is_configured(root, name)
        kept_stopped.cancel_removal(root, (drbd_clone_id(name),))
        if not was_configured:
            for section in ("resources", "constraints"):
                for element in wanted.findall(f"configuration/{section}/*"):
                    editor.find_or_add_section(root, section).append(copy.deepcopy(element))
        if also is not None:
            also(root)
        if root.find(f"configuration/resources//primitive[@id='{guest}']") is not None:
            last = {
                "id": _last_id(name),
                "kind": "Optional",
                "symmetrical": "false",
                "first": guest,
                "first-action": "stop",
                "then": drbd_clone_id(name),
                "then-action": "stop",
            }
            editor.replace_or_append(
                root, editor.find_or_add_section(root, "constraints"), root.makeelement("rsc_order", last)
            )
        return was_configured

    if LiveCluster(host).edit(edit):
        forget_failures(host, drbd_clone_id(name))
    _wait_until_usable(host, described, node)


def find_devices(status: ClusterStatus, name: str) -> list[ResourceStatus]:
    """Return the instances of a disk's clone."""
    return [each for each in status.resources if each.name.partition(":")[0] == drbd_device_id(name)]


def is_usable(status: ClusterStatus, name: str, node: str) -> bool:
    """Tell whether a node can become the Primary of a disk."""
    seen = status.node(node)
    return seen is not None and seen.is_online and held_disks.is_current_on(seen.attributes, [name])


def _wait_until_usable(host: Host, described: ClusterDescription, node: str) -> None:
    """Wait until a node can use the disk, and for a while until the other replicas could take over from it.

    One that has not seen its peer yet has no score, and would not be promoted for a guest that has lost its node.
    """
    name = described.drbd[0].name
    replicas = described.drbd[0].nodes
    calm_since = None
    is_ready = False
    for _ in host.poll(WAIT_S, POLL_S):
        status = LiveCluster(host, timeout=TIMEOUT_S).status
        is_ready = is_usable(status, name, node)
        peers = (each for each in status.nodes if each.name in replicas and each.is_online and not each.is_standby)
        # After a cleanup the device counts as stopped until it is probed, and a guest that is tied to it would restart.
        is_probed = any(node in each.nodes and not each.pending for each in find_devices(status, name))
        if is_ready and is_probed and all(held_disks.is_current_on(each.attributes, [name]) for each in peers):
            break
        calm_since = None if any(each.pending for each in status.resources) else calm_since or host.now()
        if calm_since and host.now() - calm_since > CALM_S * described.timing.patience:
            break
    if not is_ready:
        raise CommandError(
            (f"{name}:",),
            with_remedy(f"the cluster has not started a current replica on {node}", "see " + advise("kvmha status")),
        )


def forget_failures(host: Host, resource: str) -> None:
    """Let the cluster try a resource again where it has failed. Raises CommandError."""
    host.run(crm_resource.PROGRAM, "--cleanup", "--resource", resource, timeout=TIMEOUT_S)


def release(root: Element, name: str) -> None:
    """Remove the constraint of ``start_on``."""
    constraint = editor.find_element(root, _last_id(name))
    if constraint is not None:
        editor.remove(constraint)


def find_dependents(root: Element, name: str) -> list[str]:
    """Return the resources that need a disk's clone."""
    constraints = root.findall("configuration/constraints/rsc_colocation")
    return sorted({each.get("rsc", "") for each in constraints if each.get("with-rsc") == drbd_clone_id(name)})


def remove(host: Host, name: str) -> None:
    """Stop the clone of a disk that nothing has open, and take it out of the cluster. Raises CommandError."""

    def is_stopped(live: LiveCluster) -> bool:
        return not any(each.nodes or each.pending for each in find_devices(live.status, name))

    live = LiveCluster(host, timeout=TIMEOUT_S)
    live.edit(lambda root: kept_stopped.stop_resources(root, (drbd_clone_id(name),)))
    if not live.wait_until(is_stopped, WAIT_S, POLL_S):
        raise CommandError(
            (f"{name}:",),
            with_remedy("the cluster has not stopped the disk's resources", "see " + advise("kvmha status")),
        )

    def edit(root: Element) -> None:
        for element in list(_find_parts(root, name)):
            editor.remove(element)

    live.edit(edit)


def _find_parts(root: Element, name: str) -> Iterator[Element]:
    """Yield the clone of a disk, the constraints that name it, and those of its fence handler."""
    clone = drbd_clone_id(name)
    nodes = [node.get("uname", "") for node in root.findall("configuration/nodes/node")]
    exclusions = {promotion_constraints.exclusion_id(name, one, other) for one in nodes for other in nodes}
    yield from (element for element in root.findall("configuration/resources/*") if element.get("id") == clone)
    for constraint in root.findall("configuration/constraints/*"):
        named = (constraint.get(attribute) for attribute in ("rsc", "with-rsc", "first", "then"))
        if constraint.get("id") in exclusions or clone in named:
            yield constraint
