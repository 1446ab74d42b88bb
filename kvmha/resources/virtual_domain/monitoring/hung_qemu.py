"""The monitor of a guest whose QEMU is suspect: it has not shown its arguments, or was not seen waiting for events.

One that hangs serves no disk, no network and no migration, while libvirt calls the guest running. It is not restarted:
what it waits for may come back, and would hold up the next QEMU too.
"""

from __future__ import annotations

import contextlib

from kvmha.host import UNREADABLE
from kvmha.ocf import codes
from kvmha.policy.guests.guest_state import HANGS, STUCK
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

WATCH_S = 1.0
INTERVAL_S = 0.02

STUCK_S = 4.0
"""Seconds that a guest's own QEMU gets beyond the limit for the arguments of any process."""


def describe_stuck(agent: VirtualDomain, guest: GuestIdentity, pid: int) -> str:
    """Return the reason if the QEMU does not show its arguments; else nothing, and remove its mark."""
    host = agent.host
    if host.cmdline(pid) == UNREADABLE and host.is_stuck(pid, wait=min(STUCK_S, agent.time_left() / 4)):
        return f"{guest.label} {STUCK} (process {pid})"
    with contextlib.suppress(OSError):
        host.remove(f"{qemu_process.STUCK_MARKS}/{guest.name}")
    return ""


def monitor_main_loop(agent: VirtualDomain, guest: GuestIdentity, pid: int) -> int:
    """Return DEGRADED if the main loop goes on waiting, and does not answer libvirt either."""
    host = agent.host
    if not all(qemu_process.is_main_loop_waiting(host, pid, host.process(pid)) for _ in host.poll(WATCH_S, INTERVAL_S)):
        return codes.SUCCESS
    if agent.find_fencing_wait():
        return codes.SUCCESS
    if reason := describe_stuck(agent, guest, pid):
        return agent.degraded(reason)
    from kvmha.tools.libvirt import LibvirtError

    try:
        libvirt = agent.libvirt()
        # A libvirt that hangs itself fails at the first question.
        is_silent = libvirt.domain(guest) is not None and libvirt.qemu_error(guest)
    except LibvirtError:
        return codes.SUCCESS
    if not is_silent:
        return codes.SUCCESS
    return agent.degraded(f"{guest.label} {HANGS} (process {pid})")
