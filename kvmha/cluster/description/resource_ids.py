"""The ids that resources get: other resources, constraints and people refer to them by these."""

from __future__ import annotations

BOOTH_IDS = ("booth", "booth-ip")
"""The resources that a cluster with a second site gets."""


def fence_device_id(node: str, number: int = 0, name: str | None = None) -> str:
    """Return the id of a node's fence device: its own name, or one made of the node's."""
    if name:
        return name
    return f"fence-{node}-{number + 1}" if number else f"fence-{node}"


def drbd_device_id(name: str) -> str:
    """Return the id of the resource that is a DRBD resource's device on one node."""
    return f"drbd-{name}"


def drbd_clone_id(name: str) -> str:
    """Return the id of the clone that is its device on all nodes, as pcs calls it."""
    return f"{drbd_device_id(name)}-clone"
