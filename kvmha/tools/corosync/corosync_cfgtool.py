"""corosync-cfgtool: this node's links, and whether the other nodes are reached over them."""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

ARGV = ("corosync-cfgtool", "-s")

FAULTS = ("disconnected", "connected:0", "FAULTY")
"""What the status of a link, or of one node on it, has where something is wrong (tools/corosync-cfgtool.c of corosync
3.1, 3.0 and 2.4)."""


class LinkStatus(Record):
    """One of this node's links, which corosync 2 calls rings."""

    number: str
    address: str
    is_faulty: bool = False


def parse(text: str) -> tuple[LinkStatus, ...]:
    """Read a heading such as ``LINK ID 0 udp`` for each link, and below it its address and the status of each node."""
    links: list[LinkStatus] = []
    for line in text.splitlines():
        words = line.split()
        if len(words) > 2 and words[0].lower() in ("link", "ring") and words[1] == "ID":
            links.append(LinkStatus(number=words[2], address=""))
        elif links and words[:2] in (["addr", "="], ["id", "="]) and len(words) > 2:
            links[-1] = links[-1].replace(address=words[2])
        elif links and any(fault in line for fault in FAULTS):
            links[-1] = links[-1].replace(is_faulty=True)
    return tuple(links)


def query(host: Host, *, timeout: float) -> tuple[LinkStatus, ...]:
    """Return this node's links. Raises CommandError where corosync does not run."""
    return parse(host.run(*ARGV, timeout=timeout).out)


def parse_connections(text: str) -> dict[tuple[str, str], bool]:
    """Return by link and node id whether that other node is reached; corosync 2 does not say."""
    connections = {}
    link = ""
    for line in text.splitlines():
        words = line.replace(":", " ").split()
        if words[:2] == ["LINK", "ID"] and words[2:]:
            link = words[2]
        elif words[:1] == ["nodeid"] and "connected" in line:
            connections[link, words[1]] = not any(fault in line for fault in FAULTS)
    return connections


def query_connections(host: Host, *, timeout: float) -> dict[tuple[str, str], bool]:
    """Return the same for this node; nothing where corosync does not run. Raises CommandError."""
    return parse_connections(host.run(*ARGV, timeout=timeout, ok=None).out)
