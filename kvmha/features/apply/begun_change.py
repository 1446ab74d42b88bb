"""The mark of a change of the hosts that has begun: it is on all of them from before the first step until the last.

It says what was in use before, and what was meant. So the same cluster.yaml continues the change, and the old one takes
it back, although neither describes what is there in between.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.host import Host
from kvmha.store.files import BEGUN_CHANGE

FIELD = "field"
"""A field of corosync.conf that is being changed, and so is not changed by hand."""
ADDRESS = "address"
"""An old or new address of a node."""
NAME = "name"
"""An old or new line of /etc/hosts."""
DRBD = "drbd"
"""A resource that may have been disconnected for its new addresses."""
LIBVIRT = "libvirt"
"""The transport to which libvirt is being set up."""


def make_lines(kind: str, values: Iterable[str]) -> frozenset[str]:
    """Return the lines of the mark for these values."""
    return frozenset(f"{kind} {value}" for value in values)


def list_values(lines: Iterable[str], kind: str) -> set[str]:
    """Return the values of one kind among the lines of a mark."""
    return {line.partition(" ")[2] for line in lines if line.startswith(f"{kind} ")}


def read_fields(host: Host) -> set[str]:
    """Return the fields of corosync.conf in this node's mark."""
    try:
        return list_values(host.read(BEGUN_CHANGE.path).splitlines(), FIELD)
    except OSError:
        return set()
