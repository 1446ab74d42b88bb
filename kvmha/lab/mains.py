"""The mains of a lab's nodes. In a rack each node has two cables, in its outlet of each of two power strips.

A node and its controller live while one of these outlets is on, and the node boots when its mains returns.
"""

from __future__ import annotations

from kvmha.host import Host
from kvmha.lab.plan import STRIPS, LabPlan, NodePlan


def is_outlet_on(host: Host, plan: LabPlan, strip: str, outlet: int) -> bool:
    """Tell whether an outlet of a strip is on."""
    return not host.exists(_off_mark(plan, strip, outlet))


def set_outlet(host: Host, plan: LabPlan, strip: str, outlet: int, *, is_on: bool) -> None:
    """Record that an outlet is on or off."""
    set_mark(host, _off_mark(plan, strip, outlet), is_set=not is_on)


def set_unplugged(host: Host, node: NodePlan, *, is_unplugged: bool) -> None:
    """Record that a node's cables are pulled, or plugged in again."""
    set_mark(host, f"{node.folder}/unplugged", is_set=is_unplugged)


def has_mains(host: Host, plan: LabPlan, node: NodePlan) -> bool:
    """Tell whether a node is fed."""
    is_fed = any(is_outlet_on(host, plan, strip, node.number) for strip in STRIPS)
    return is_fed and not host.exists(f"{node.folder}/unplugged")


def _off_mark(plan: LabPlan, strip: str, outlet: int) -> str:
    return f"{plan.folder}/strip-{strip}/outlet-{outlet}-off"


def set_mark(host: Host, path: str, *, is_set: bool) -> None:
    """Make or remove an empty file."""
    if is_set:
        host.write(path, "")
    else:
        host.remove(path)
