"""What the cluster itself mounts. It reads the trees of lxml and of the standard library, which is all an agent has."""

from __future__ import annotations

from kvmha.policy.cluster.booleans import is_true
from kvmha.policy.disks.disk_places import ClusterMounts

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

KNOWN = (
    "Filesystem",
    "LVM",
    "LVM-activate",
    "VirtualDomain",
    "IPaddr",
    "IPaddr2",
    "drbd",
    "booth-site",
    "ping",
    "Dummy",
    "MailTo",
)
"""Agents that mount nothing, or say where. Any other may bring any disk of the guests that are tied to it."""


def read(configuration: Any) -> ClusterMounts:
    """Return what the resources of a <configuration> mount."""
    primitives = list(configuration.iterfind("resources//primitive"))
    unknown = {
        each.get("id")
        for each in primitives
        if each.get("class") != "stonith" and each.get("provider") != "kvmha" and each.get("type") not in KNOWN
    }
    mounts = [each for each in primitives if each.get("type") == "Filesystem"]
    cloned = {each.get("id") for each in configuration.iterfind("resources/clone//primitive")}
    stateless = (each for each in primitives if is_true(_read_param(each, "stateless")))
    return ClusterMounts(
        folders=tuple(filter(None, (_read_param(each, "directory") for each in mounts))),
        tied=_find_tied(configuration, unknown),
        mounted_for=_find_tied(configuration, {each.get("id") for each in mounts} - cloned),
        stateless=tuple(_read_param(each, "config") for each in stateless if _read_param(each, "backingfile")),
    )


def _read_param(primitive: Any, name: str) -> str:
    return next(
        (pair.get("value", "") for pair in primitive.iterfind(f"instance_attributes/nvpair[@name='{name}']")), ""
    )


def _find_tied(configuration: Any, others: set[str]) -> tuple[str, ...]:
    if not others:
        return ()
    tied = {name for names in _list_ties(configuration) if names & others for name in names}
    return tuple(sorted(filter(None, tied)))


def _list_ties(configuration: Any) -> Iterator[set[str]]:
    """Yield the primitives of each group, colocation and order."""
    members = {
        each.get("id", ""): {primitive.get("id") for primitive in each.iter("primitive")}
        for tag in ("primitive", "group", "clone", "master")
        for each in configuration.iterfind(f"resources//{tag}")
    }
    yield from members.values()
    for each in configuration.iterfind("constraints/*"):
        if each.tag in ("rsc_colocation", "rsc_order") and not each.get("score", "").startswith("-"):
            names = [each.get(attribute) for attribute in ("rsc", "with-rsc", "first", "then")]
            names += [reference.get("id") for reference in each.iter("resource_ref")]
            yield {primitive for name in names for primitive in members.get(name, ())}
