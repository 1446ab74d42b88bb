"""The mark of a guest that was started, until its service answers, or without a probe its guest agent.

The start marks the guest as booting, and returns. A watcher (``first_answer``) asks until boot_timeout; the
monitor of the service ends a mark that is left. The answer goes to the journal, where it ends the guest's outage.

The mark lies in the file that this monitor reads anyway, so a healthy guest costs nothing more. It has ``awaited``,
the ``pid``, and by the node's steady clock ``since`` and ``until``, the end of the time to boot.

Invariant: nothing here fails or delays a start, or changes a guest.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError, Host
from kvmha.ocf import state_file
from kvmha.policy.guests.guest_state import WAIT_FILE, WAIT_LIMIT_S
from kvmha.policy.guests.service_check import ANSWERED_FILE
from kvmha.store.attributes import BOOTING
from kvmha.tools.pacemaker import node_attributes
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

PROGRAM = "/usr/lib/kvmha/wait-for-answer"

SERVICE = "service"
GUEST_AGENT = "guest agent"

LOCK = f"{state_file.FOLDER}/booting.lock"

AGENT_SHOWN_S = 90.0
"""For how long a guest is shown as booting for its guest agent: many have its channel, and nothing behind it."""

STEP_LIMIT_S = 3.0
"""Seconds for the lock, and for an answer of Pacemaker's attribute manager."""


def mark_booting(agent: VirtualDomain, guest: GuestIdentity) -> str:
    """Mark a guest that has just been started, and start its watcher; return what is awaited, or nothing."""
    host = agent.host
    status = qemu_process.read_status(host, guest) if host.which(PROGRAM) else None
    if status is None:
        return ""
    has_probe = agent.param("service_probe") or agent.param("monitor_scripts")
    if not has_probe and not qemu_process.read_agent_channel(host, guest.name):
        return ""
    awaited = SERVICE if has_probe else GUEST_AGENT
    is_paused = state_file.read(host, WAIT_FILE, agent.env.instance).get("pid") == str(status.pid)
    until = host.now() + int(agent.param("boot_timeout")) + (WAIT_LIMIT_S if is_paused else 0.0)
    mark = {"awaited": awaited, "pid": str(status.pid), "since": f"{host.now():.2f}", "until": f"{until:.2f}"}
    try:
        state_file.write(host, ANSWERED_FILE, agent.env.instance, {**read(host, agent.env.instance), **mark})
        host.start(PROGRAM, log="/dev/null", env=agent.env.replace(meta={}).to_environ())
    except (CommandError, OSError) as error:
        agent.report.log(f"{guest.label}: its boot is not timed: {error}", warning=True)
        return ""
    return awaited


def note_answer(agent: VirtualDomain, pid: int) -> None:
    """Log that the guest answers, if it is marked as this process, and remove the mark. Never raises."""
    mark = read(agent.host, agent.env.instance)
    if mark.get("pid") == str(pid):
        boot_s = agent.host.now() - float(mark["since"])
        agent.report.log(f"its {mark['awaited']} answers {boot_s:.1f} s after the start")
    remove(agent, mark)


def read(host: Host, instance: str) -> dict[str, str]:
    """Return the file that has a guest's mark."""
    return state_file.read(host, ANSWERED_FILE, instance)


def remove(agent: VirtualDomain, mark: dict[str, str]) -> None:
    """Remove a mark, unless a later start has replaced it."""
    values = read(agent.host, agent.env.instance)
    if values.get("since") == mark.get("since"):
        with contextlib.suppress(OSError):
            state_file.write(agent.host, ANSWERED_FILE, agent.env.instance, {"answered": values.get("answered", "")})
    publish(agent.host)


def publish(host: Host) -> None:
    """Tell kvmha status which guests boot on this node; nothing else depends on it."""
    with contextlib.suppress(CommandError, OSError):
        # Without the lock an older list could be written last.
        lock = host.lock(LOCK, timeout=STEP_LIMIT_S)
        try:
            names = [name for name in host.list_names(f"{state_file.FOLDER}/{ANSWERED_FILE}") if name[-4:] != ".new"]
            words = filter(None, (_format_mark(host, name) for name in names))
            node_attributes.write(host, BOOTING, " ".join(words), timeout=STEP_LIMIT_S)
        finally:
            host.unlock(lock)


def _format_mark(host: Host, instance: str) -> str:
    """Return a guest's word of the attribute; nothing if it does not boot."""
    mark = read(host, instance)
    left_s = float(mark.get("until", "0")) - host.now()
    if mark.get("awaited") == GUEST_AGENT:
        left_s = min(left_s, float(mark["since"]) + AGENT_SHOWN_S - host.now())
    return f"{instance},{mark['awaited'].split()[-1]},{host.wall_clock() + left_s:.0f}" if left_s > 0 else ""
