"""Find the domain of an incoming migration whose source no longer sends its memory.

libvirt ends that domain when it hears that the source is gone. Over a cut path it hears nothing, for the two
hours of the kernel's own keepalive, and the domain waits for as long (seen with libvirt 9.0).
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.network import ss

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

QUIET_S = 150.0
"""Seconds without a byte after which the source has given up: a migration is aborted after 120."""


def is_abandoned(agent: VirtualDomain, pid: int) -> bool:
    """Tell whether the process of a domain has a connection for its memory on which nothing has come for long."""
    try:
        text = agent.host.run(*ss.STREAMS, timeout=min(ss.TIMEOUT, agent.time_left() / 3)).out
    except CommandError:
        return False
    silence = ss.silence_s(text, pid)
    return silence is not None and silence >= QUIET_S
