"""Which probes ask a guest's service, and when restarts of the guest do not help it."""

from __future__ import annotations

import zlib

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

MONITOR_SLACK_S = 10
"""Seconds by which the timeout of the monitor of depth 20 exceeds that of the service."""

MOST_RESTARTS = 2
"""One less than the default of migration-threshold: a third failure would keep the guest off its node, which may be
the only one."""

HELPED_S = 900.0
"""Seconds after a restart and the time to boot. If the service fails again sooner, the restart has not helped."""


VERSION = "1"

ANSWERED_FILE = "VirtualDomain-answered"
"""The state file with ``digest_probes`` of the probes that have last ``answered`` on this node. It outlives a stop.
While a guest boots, it also has the mark of ``boot_mark``."""

FAILING_FILE = "VirtualDomain-service"
"""The state file of a service that fails."""


def select_probes(address: str, scripts: str) -> tuple[str, ...]:
    """Return what is asked, from the parameters service_probe and monitor_scripts."""
    return (address, *scripts.split()) if address else tuple(scripts.split())


def digest_probes(uuid: str, probes: Iterable[str]) -> str:
    """Return what tells a guest's probes from others, and from those of a namesake. A probe may have a secret."""
    return f"{zlib.crc32(' '.join((uuid, *probes)).encode()):08x}"


def is_address(probe: str) -> bool:
    """Tell whether a probe is tcp:// or http://, and no command."""
    return probe.startswith(("tcp://", "http://"))


def format_restarts(count: int, at: float) -> str:
    """Return the note of so many restarts in a row, whose service was last judged as failed at that time."""
    return f"{VERSION} {count} {at:.0f}"


def count_restarts(notes: Iterable[str], since: float) -> int:
    """Return the restarts in a row by the newest note of any node; 0 if that is older than ``since``."""
    words = (note.split() for note in notes)
    valid = (each for each in words if len(each) == 3 and each[0] == VERSION and "".join(each).isdecimal())
    at, count = max(((int(at), int(count)) for _, count, at in valid), default=(0, 0))
    return count if at >= since else 0
