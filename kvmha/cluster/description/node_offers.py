"""What the nodes of a description offer to guests, and where they stand, as the attributes that placement reads."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy.recovery import server_rooms

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import ClusterDescription, Node

NO_OFFER = "none"
"""The value of an attribute of a node that offers nothing of that kind (policy/placement/offers)."""


def node_attributes(node: Node, description: ClusterDescription) -> dict[str, str]:
    """Return what a node offers to guests, and its server room, as attributes that placement reads."""
    huge_pages = description.hosts.hugepages
    device = description.quorum.device
    rooms = {server_rooms.ATTRIBUTE: node.room, server_rooms.DEVICE_ATTRIBUTE: device.room if device else None}
    offered = {
        "has-networks": node.networks,
        "has-devices": node.devices,
        "has-storage": node.storage,
        "has-cpu": node.cpu,
    }
    pages = {} if huge_pages is None else {"huge-pages": f"2048:{2 * huge_pages}" if huge_pages else NO_OFFER}
    # pcs removes an attribute without a value.
    offers = {name: ",".join(names) or NO_OFFER for name, names in offered.items() if names is not None}
    return offers | pages | {name: room for name, room in rooms.items() if room}
