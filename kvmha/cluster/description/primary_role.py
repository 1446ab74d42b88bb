"""What holds the Primary role of a running cluster's DRBD disks (``replication.primary``), and which guest has which.

A cluster keeps its form until it is converted: the nodes of an earlier release know only DRBDPrimary.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.cluster.description.resource_ids import drbd_clone_id, drbd_primary_id
from kvmha.tools.pacemaker.cib import applied_digests, is_true, own_properties

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription
    from kvmha.tools.pacemaker.cib import Cib, Element, Resource

GUEST = "guest"
RESOURCE = "resource"

PARAMETER = "drbd_resources"
"""The parameter of a guest that names the disks which it holds."""

PROPERTY = "kvmha-drbd-primary"
"""The property, and the id of its block, that tells the form GUEST while the cluster has no disk."""

REPLICA_AGENT = "ocf:kvmha:DRBD"
PRIMARY_AGENT = "ocf:kvmha:DRBDPrimary"


def list_named(guest: Resource) -> list[str]:
    """Return the DRBD resources that a guest holds."""
    return guest.params.get(PARAMETER, "").split()


def list_primaries(live: Cib) -> dict[str, str]:
    """Return the DRBD resources that have a DRBDPrimary as cluster.yaml makes it, by the id of that."""
    names = (
        (each.id, each.params.get("drbd_resource", "")) for each in live.primitives() if each.agent == PRIMARY_AGENT
    )
    return {resource: name for resource, name in names if resource == drbd_primary_id(name)}


def list_held(live: Cib) -> dict[str, str]:
    """Return the DRBD resources that are a plain clone as cluster.yaml makes it and nothing else, by the clone's id."""
    promoted = {each.params.get("drbd_resource") for each in live.primitives() if each.agent == PRIMARY_AGENT}
    held = {}
    for replica in (each for each in live.primitives() if each.agent == REPLICA_AGENT):
        name = replica.params.get("drbd_resource", "")
        clone = live.resource(replica.parent) if replica.parent == drbd_clone_id(name) else None
        is_plain = clone is not None and clone.kind == "clone" and not is_true(clone.meta.get("promotable", "false"))
        if is_plain and name not in promoted:
            held[replica.parent] = name
    return held


def list_disks(live: Cib) -> dict[str, str]:
    """Return the disks of a cluster in its form, by the id of the resource that a guest is tied to."""
    return list_primaries(live) or list_held(live)


def list_ties(live: Cib) -> dict[str, tuple[str, ...]]:
    """Return, by resource, the disks that it is tied to, in either form."""
    disks = list_disks(live)
    ties: dict[str, tuple[str, ...]] = {}
    for each in live.colocations:
        if each.with_resource in disks and each.score == "INFINITY" and each.resource not in disks:
            ties[each.resource] = tuple(dict.fromkeys((*ties.get(each.resource, ()), disks[each.with_resource])))
    return ties


def find(live: Cib) -> str | None:
    """Return the form of a cluster; None if nothing in its configuration tells."""
    if list_primaries(live):
        return RESOURCE
    return GUEST if own_properties.read(live, PROPERTY) or list_held(live) else None


def is_new(live: Cib) -> bool:
    """Tell whether a cluster has nothing but fence devices, and nothing was ever applied to it."""
    return all(each.is_fence_device for each in live.primitives()) and not applied_digests.read(live)


def with_form(description: ClusterDescription, form: str) -> ClusterDescription:
    """Return a description with this form."""
    return description.replace(replication=description.replication.replace(primary=form))


def with_live_form(description: ClusterDescription, live: Cib) -> ClusterDescription:
    """Return a description with the form that a command has to keep to, whatever its field asks for."""
    return with_form(description, find(live) or description.replication.primary or RESOURCE)


def write(root: Element, form: str) -> None:
    """Record the form in a configuration."""
    own_properties.write(root, PROPERTY, {PROPERTY: GUEST} if form == GUEST else {})
