"""/proc/net/bonding: which legs of a bond carry it (Linux, networking/bonding)."""

from __future__ import annotations

import re

from kvmha.host import Host

FOLDER = "/proc/net/bonding"


def read_bonds(host: Host) -> dict[str, dict[str, bool]]:
    """Return the bonds of this host, each with its legs and whether they carry it. Raises OSError."""
    return {name: parse_legs(host.read(f"{FOLDER}/{name}")) for name in host.list_names(FOLDER)}


def parse_legs(text: str) -> dict[str, bool]:
    """Return the legs of a bond and whether they carry it: a link that is up, with 802.3ad in the active aggregator."""
    bond, *legs = re.split(r"^Slave Interface: ", text, flags=re.MULTILINE)
    active = re.search(r"^\s*Aggregator ID: (\d+)$", bond, re.MULTILINE)
    states = {}
    for leg in legs:
        own = re.search(r"^Aggregator ID: (\d+)$", leg, re.MULTILINE)
        is_active = active is None or own is None or own[1] == active[1]
        states[leg.partition("\n")[0].strip()] = is_active and "\nMII Status: up\n" in leg
    return states
