"""Which node of the cluster this host is.

A host's name is not its node's name: installers call a host n1.example.org, and the cluster calls it n1. Whatever is
compared with the names of nodes, or stored as one, comes from here.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.tools.corosync import corosync_conf

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host

ADDRESSES_TIMEOUT_S = 10.0


def own_name(host: Host, nodes: Iterable[str] = ()) -> str:
    """Return the cluster's name for this host; the host's own name if it is not a node. Raises OSError.

    ``nodes`` are the names of all nodes, where the caller has them; corosync.conf may be missing, or have no names.
    """
    name = host.name()
    names = tuple(nodes)
    if name in names:
        return name
    named = next((node for node in names if is_same_node(node, name)), "")
    if named:
        return named
    try:
        section = find_own_section(host)
    except (OSError, corosync_conf.CorosyncConfError):
        return name
    return _name_of(section) or name if section is not None else name


def find_own_section(host: Host) -> corosync_conf.Section | None:
    """Return this host's node in corosync.conf, found as corosync does: by its name, else by one of its addresses.

    Raises OSError, CorosyncConfError.
    """
    sections = corosync_conf.read(host).section("nodelist").all("node")
    name = host.name()
    named = [section for section in sections if _name_of(section) == name]
    named += [section for section in sections if is_same_node(_name_of(section), name)]
    # Debian's package comes with a cluster of one node at 127.0.0.1, which every host has.
    if named or len(sections) < 2:
        return named[0] if named else None
    from kvmha.tools.network import ip_address

    try:
        own = {interface.address for interface in ip_address.query_addresses(host, timeout=ADDRESSES_TIMEOUT_S)}
    except (CommandError, ValueError):
        return None
    return next((section for section in sections if section.value("ring0_addr") in own), None)


def _name_of(section: corosync_conf.Section) -> str:
    """Return a node's name; without one Pacemaker takes ring0_addr, unless that is an address."""
    first = section.value("ring0_addr")
    return section.value("name") or ("" if ":" in first or first.replace(".", "").isdigit() else first)
