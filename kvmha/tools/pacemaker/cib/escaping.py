"""Text that Pacemaker before 2.1.8 cannot keep: what it writes then is not XML, or ends in the middle.

It escapes the characters of a value up to the first one that is not ASCII, and none after it (crm_xml_escape in its
lib/common/xml.c; seen with 2.1.5, and not with 3.0.0). Where the CIB is written next, a password "Grün&Blau" is "Grün".
"""

from __future__ import annotations

import re

from kvmha.host import Host

TRUNCATED = re.compile(r'[\x00-\x7f]*[^\x00-\x7f][^"&<]*["&<]')
FIXED_IN = (2, 1, 8)
"""The release that escapes all of a value."""

REASON = 'has one of " & < after a letter that is not ASCII, which corrupts the configuration of Pacemaker before 2.1.8'


def is_truncated(text: str) -> bool:
    """Tell whether a value would be broken."""
    return TRUNCATED.match(text) is not None


def escapes_fully(version: str) -> bool:
    """Tell whether a release, by its version or a text that names it, keeps every value; unknown is no."""
    match = re.search(r"([0-9]+)\.([0-9]+)\.([0-9]+)", version)
    return match is not None and tuple(map(int, match.groups())) >= FIXED_IN


def escapes_fully_here(host: Host) -> bool:
    """Tell whether the Pacemaker that is installed on this machine keeps every value."""
    if host.which("crm_simulate") is None:
        return False
    return escapes_fully(host.run("crm_simulate", "--version", timeout=20.0, ok=None).out)
