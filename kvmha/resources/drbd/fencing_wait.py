"""I/O on this node that waits for the fencing of a DRBD peer.

Invariant: no monitor fails for it, however long it lasts. A recovery begins with a stop, which waits for the same
fencing, fails, and has the surviving node fenced.

It is known for the node, not for each guest: a guest may reach DRBD through LVM, a file system or another guest.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.ocf import state_file
from kvmha.tools import drbd

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.ocf.agent import Agent

STATE_FILE = ("drbd-fencing-wait", "node")
"""When such I/O was last ``seen``, by the node's own clock."""

CATCH_UP_S = 60.0
"""Seconds for a guest to work off what has piled up while its I/O waited."""


def note(host: Host) -> None:
    """Record that I/O waits now."""
    with contextlib.suppress(OSError):
        state_file.write(host, *STATE_FILE, {"seen": f"{host.now():.1f}"})


def is_recent(agent: Agent) -> bool:
    """Tell whether I/O waits, or did so within CATCH_UP_S.

    The counters in /sys do not tell: DRBD holds a new request before it counts it (inc_ap_bio).
    """
    host = agent.host
    if not host.may_exist(drbd.LOADED):
        return False
    with contextlib.suppress(CommandError):
        replicas = drbd.replicas(host, timeout=max(min(drbd.TIMEOUT, agent.time_left() / 3), 0.1))
        if any(replica.waits_for_fencing for replica in replicas):
            note(host)
            return True
    return host.now() - float(state_file.read(host, *STATE_FILE).get("seen", "-inf")) < CATCH_UP_S
