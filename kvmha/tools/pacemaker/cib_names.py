"""The names in Pacemaker's configuration, for bash's completion: from its copy on disk, and without an XML library.

Pacemaker writes that copy after each change (libxml2: one tag is in one piece, with its values in double quotes). So a
cluster that does not answer holds nobody up.
"""

from __future__ import annotations

import re

from kvmha.record import Record
from kvmha.tools.pacemaker import CIB_FILE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host


class CibNames(Record):
    """The names by which people call what is in a cluster."""

    nodes: tuple[str, ...] = ()
    guests: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    """The ids of all primitive resources, guests among them."""
    drbd: tuple[str, ...] = ()
    """What DRBD itself calls the resources that the cluster promotes."""


def read_names(host: Host) -> CibNames:
    """Return the names that this node's copy of the configuration has; none without one, or without the right to it."""
    try:
        xml = host.read(CIB_FILE)
    except OSError:
        return CibNames()
    primitives = [_attributes(tag) for tag in re.findall(r"<primitive\s([^>]*)>", xml)]
    nodes = [_attributes(tag).get("uname", "") for tag in re.findall(r"<node\s([^>]*)>", xml)]
    values = [_attributes(tag) for tag in re.findall(r"<nvpair\s([^>]*)>", xml)]
    return CibNames(
        nodes=_sorted(nodes),
        guests=_sorted(each.get("id", "") for each in primitives if each.get("type") == "VirtualDomain"),
        resources=_sorted(each.get("id", "") for each in primitives),
        drbd=_sorted(each.get("value", "") for each in values if each.get("name") == "drbd_resource"),
    )


def _attributes(tag: str) -> dict[str, str]:
    return dict(re.findall(r'([\w-]+)="([^"]*)"', tag))


def _sorted(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(names) - {""}))
