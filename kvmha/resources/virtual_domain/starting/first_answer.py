"""Wait for the first answer of a guest that was started: that of its service, or without a probe of its guest agent.

The start marks the guest as booting, and returns. A watcher (handlers/wait-for-answer) asks until boot_timeout; the
monitor of the service ends a mark that is left. The answer goes to the journal, where it ends the guest's outage.

The mark lies in the file that this monitor reads anyway, so a healthy guest costs nothing more. It has ``awaited``,
the ``pid``, and by the node's steady clock ``since`` and ``until``, the end of the time to boot.

Invariant: nothing here fails or delays a start, or changes a guest.
"""

from __future__ import annotations

import contextlib
import os
import posix

from kvmha.host import CommandError, Host
from kvmha.ocf import codes, state_file
from kvmha.ocf.env import OcfEnv
from kvmha.policy.guests.guest_state import WAIT_FILE, WAIT_LIMIT_S
from kvmha.policy.guests.service_check import ANSWERED_FILE
from kvmha.store.attributes import BOOTING
from kvmha.tools.pacemaker import node_attributes
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

PROGRAM = "/usr/lib/kvmha/wait-for-answer"
ACTION = "boot"

SERVICE = "service"
GUEST_AGENT = "guest agent"

LOCK = f"{state_file.FOLDER}/booting.lock"

# Seconds between two questions, and for an answer: at first, and as a share of the boot so far.
INTERVAL_S = 0.5
INTERVAL_SHARE = 0.01
ANSWER_S = 2.0
ANSWER_SHARE = 0.04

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
        state_file.write(host, ANSWERED_FILE, agent.env.instance, {**_read(host, agent.env.instance), **mark})
        host.start(PROGRAM, log="/dev/null", env=agent.env.replace(meta={}).to_environ())
    except (CommandError, OSError) as error:
        agent.report.log(f"{guest.label}: its boot is not timed: {error}", warning=True)
        return ""
    return awaited


def note_answer(agent: VirtualDomain, pid: int) -> None:
    """Log that the guest answers, if it is marked as this process, and remove the mark. Never raises."""
    mark = _read(agent.host, agent.env.instance)
    if mark.get("pid") == str(pid):
        boot_s = agent.host.now() - float(mark["since"])
        agent.report.log(f"its {mark['awaited']} answers {boot_s:.1f} s after the start")
    _remove(agent, mark)


def watch(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Ask a marked guest until it answers, is gone, or has had its time to boot."""
    host = agent.host
    mark = _read(host, agent.env.instance)
    if "awaited" not in mark:
        return
    _publish(host)
    is_asked = False
    while _read(host, agent.env.instance).get("since") == mark["since"]:
        status = qemu_process.read_status(host, guest)
        if status is None or str(status.pid) != mark["pid"]:
            _remove(agent, mark)
            return
        boot_s = host.now() - float(mark["since"])
        code = _probe(agent, guest, mark["awaited"], max(ANSWER_S, ANSWER_SHARE * boot_s))
        if code == codes.SUCCESS:
            note_answer(agent, status.pid)
            return
        is_asked |= code == codes.ERR_GENERIC
        if host.now() >= float(mark["until"]):
            if not is_asked or _is_probe_doubted(agent, guest, status.pid):
                agent.report.log(f"its {mark['awaited']} is no longer awaited: its outage is counted until it runs")
                _remove(agent, mark)
            break
        host.sleep(max(INTERVAL_S, INTERVAL_SHARE * boot_s))
    _publish(host)


def _probe(agent: VirtualDomain, guest: GuestIdentity, awaited: str, seconds: float) -> int:
    """Return SUCCESS for an answer, ERR_GENERIC for a service that fails, and DEGRADED if nothing can be asked."""
    if awaited == GUEST_AGENT:
        return (
            codes.SUCCESS if qemu_process.read_agent_channel(agent.host, guest.name) == "connected" else codes.DEGRADED
        )
    from kvmha.resources.virtual_domain.monitoring import service_probes

    limited = type(agent)(agent.env.replace(timeout=seconds * len(service_probes.list_probes(agent))), agent.host)
    finding = service_probes.run_probes(limited, guest.label, 0.0)
    # On a host that is short of memory or I/O, the probe's failure is only degraded.
    return codes.ERR_GENERIC if finding.detail else finding.code


def _is_probe_doubted(agent: VirtualDomain, guest: GuestIdentity, pid: int) -> bool:
    """Tell whether the probe has never answered: a mistyped one must not make an outage without an end."""
    from kvmha.resources.virtual_domain.monitoring.service_check import ServiceCheck

    with_new_deadline = type(agent)(agent.env.replace(timeout=10 * STEP_LIMIT_S), agent.host)
    return bool(ServiceCheck(with_new_deadline, guest, pid).find_doubt_of_probe())


def _read(host: Host, instance: str) -> dict[str, str]:
    return state_file.read(host, ANSWERED_FILE, instance)


def _remove(agent: VirtualDomain, mark: dict[str, str]) -> None:
    """Remove a mark, unless a later start has replaced it."""
    values = _read(agent.host, agent.env.instance)
    if values.get("since") == mark.get("since"):
        with contextlib.suppress(OSError):
            state_file.write(agent.host, ANSWERED_FILE, agent.env.instance, {"answered": values.get("answered", "")})
    _publish(agent.host)


def _publish(host: Host) -> None:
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
    mark = _read(host, instance)
    left_s = float(mark.get("until", "0")) - host.now()
    if mark.get("awaited") == GUEST_AGENT:
        left_s = min(left_s, float(mark["since"]) + AGENT_SHOWN_S - host.now())
    return f"{instance},{mark['awaited'].split()[-1]},{host.wall_clock() + left_s:.0f}" if left_s > 0 else ""


def main(agent_class: type[VirtualDomain]) -> NoReturn:
    """Run the watcher, and exit."""
    agent = agent_class(OcfEnv.from_environ([ACTION], os.environ), Host())
    guest = agent.find_guest()
    if guest is not None:
        watch(agent, guest)
    posix._exit(0)
