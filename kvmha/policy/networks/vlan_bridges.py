"""The bridge that is one VLAN of a Linux bridge: ``br0.v20``. Its name says all that a node needs to make it.

libvirt before 11 refuses a tag on a Linux bridge, and from 11 on it needs one with vlan_filtering. With a bridge of its
own a guest is never in the untagged network, not even for a moment: where that bridge is missing, it does not start.
"""

from __future__ import annotations

import re
import zlib

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

LAST_VLAN = 4094

LONGEST_NAME = 15
"""Of a link (IFNAMSIZ)."""

NAME = re.compile(r"(.+)\.v([1-9][0-9]{0,3})")

OWN_LINK = re.compile(r"kv[0-9a-f]{8}-[ptv]")
"""The links between the two bridges."""


def name_bridge(parent: str, vlan: int) -> str:
    """Return the bridge of a VLAN; for 0 the parent itself. It may be longer than LONGEST_NAME."""
    return f"{parent}.v{vlan}" if vlan else parent


def parse_bridge(name: str) -> tuple[str, int]:
    """Return the parent and the VLAN of a bridge; itself and 0 for any other."""
    match = NAME.fullmatch(name)
    return (match[1], int(match[2])) if match and int(match[2]) <= LAST_VLAN else (name, 0)


def find_needed(name: str, links: Collection[str]) -> str:
    """Return the bridge that a node with these links needs for a guest on this one: of a VLAN, its parent."""
    parent = parse_bridge(name)[0]
    return parent if parent in links and len(name) <= LONGEST_NAME else name


def name_links(name: str) -> str:
    """Return how the names of the links between a VLAN's bridge and its parent begin."""
    return f"kv{zlib.crc32(name.encode()):08x}"
