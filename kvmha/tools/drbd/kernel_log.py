"""Why DRBD has given up a connection: only the kernel's log says so."""

from __future__ import annotations

import re

ARGV = ("dmesg", "--notime")

MISMATCHES = ("incompatible allow-two-primaries settings", "Authentication of peer failed")
NEW_ATTEMPT = "conn( StandAlone -> "


def parse_mismatched(log: str, resource: str) -> list[str]:
    """Return the connections whose last attempt ended because the sides differed in two primaries or the secret.

    They have drbdadm's names: RESOURCE with DRBD 8.4 (seen with 8.4.11), and RESOURCE:PEER with DRBD 9.
    """
    pattern = rf"^drbd ({re.escape(resource)}(?: \S+)?): ((?:{'|'.join(MISMATCHES)})$|{re.escape(NEW_ATTEMPT)})"
    last_lines = dict(re.findall(pattern, log, re.MULTILINE))
    return [name.replace(" ", ":") for name, line in last_lines.items() if line in MISMATCHES]
