"""The monitor of a guest that has ended without the cluster: name the reason, and obey on_shutdown.

Invariant: a guest is left stopped only if libvirt's log shows a shutdown that can be nothing but the guest's own.
"""

from __future__ import annotations

import contextlib
import re

from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests.guest_state import CLEAN_SHUTDOWN, ENDED, STOP_ORDER_FILE
from kvmha.tools.libvirt import domain_log

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

STOP_WITHIN_S = 60.0
"""Seconds in which the cluster's stop is expected. Until then the monitor reports no failure."""

ENDINGS = {
    "crashed": f"{ENDED} its kernel or its QEMU has crashed, or QEMU was killed",
    "destroyed": f"{ENDED} its power was cut through libvirt (virsh destroy)",
    "migrated": "has left: it was migrated without the cluster",
    "saved": f"{ENDED} its memory was saved without the cluster",
}
"""By the reason in libvirt's log."""

LOOKS_LIKE_SHUTDOWN = {
    r"<on_reboot>\s*destroy": "on_reboot=destroy",
    r"<watchdog\s[^>]*action=.(poweroff|shutdown)": "a watchdog that switches it off",
}
"""What a definition may have by which a guest that is meant to run ends with the same line in the log."""


def monitor_ended(agent: VirtualDomain, guest: GuestIdentity) -> int:
    """Return the exit code of a recurring monitor for a guest that the cluster has started here, and that is gone."""
    host = agent.host
    label = guest.label
    path = domain_log.log_path(guest.name)
    try:
        log = host.call_with_timeout(lambda: host.read(path), what=path, timeout=agent.time_left() / 3)
    except (OSError, CommandError):
        return codes.NOT_RUNNING
    ending = domain_log.parse_end_reason(log)
    sender = domain_log.parse_signal_sender(log)
    if ending != "shutdown":
        return _report(agent, f"{label} {ENDINGS[ending]}" if ending in ENDINGS else "")
    if sender is not None and not _is_libvirt(agent, *sender):
        return _report(agent, f"{label} {ENDED} its QEMU got a signal from process {sender[0]} ({sender[1]})")
    if agent.param("on_shutdown") != "stop":
        return _report(agent, f"{label} {_describe_shutdown(agent)}")
    ordered_at = state_file.read(host, STOP_ORDER_FILE, agent.env.instance).get("at")
    if ordered_at:
        is_in_time = host.now() - float(ordered_at) < STOP_WITHIN_S
        return codes.SUCCESS if is_in_time else _report(agent, f"{label} was shut down from inside")
    try:
        obstacle = _find_doubt(agent) or _request_stop(agent)
    except (CommandError, UserError, OcfError, OSError, ImportError) as error:
        obstacle = str(error)
    if obstacle:
        return _report(agent, f"{label} was shut down from inside, and is not kept stopped: {obstacle}")
    with contextlib.suppress(OSError):
        state_file.write(host, STOP_ORDER_FILE, agent.env.instance, {"at": f"{host.now():.1f}"})
    agent.report.log(f"{label} was shut down from inside, and stays stopped until kvmha guest start")
    # "Not running" would count as a failure. The stop that follows proves its absence.
    return codes.SUCCESS


def _report(agent: VirtualDomain, reason: str) -> int:
    if reason:
        agent.report.exit_reason(reason)
    return codes.NOT_RUNNING


def _is_libvirt(agent: VirtualDomain, pid: int, program: str) -> bool:
    """Tell whether a process is libvirt's daemon; a confined QEMU may not have found its name."""
    for path in domain_log.DAEMON_PID_FILES:
        with contextlib.suppress(OSError):
            if agent.host.read(path).strip() == str(pid):
                return True
    return program.rpartition("/")[2] in domain_log.DAEMONS


def _describe_shutdown(agent: VirtualDomain) -> str:
    try:
        doubt = _find_doubt(agent)
    except (CommandError, UserError, OcfError, OSError, ImportError) as error:
        doubt = str(error)
    return f"was shut down from inside, or seems so: {doubt}" if doubt else f"{CLEAN_SHUTDOWN} it would stay stopped)"


def _find_doubt(agent: VirtualDomain) -> str:
    xml = agent.read_definition().xml
    return next((f"it has {name}" for pattern, name in LOOKS_LIKE_SHUTDOWN.items() if re.search(pattern, xml)), "")


def _request_stop(agent: VirtualDomain) -> str:
    """Have the cluster stop the guest, as kvmha guest stop does; return why not. Raises CommandError, UserError."""
    from kvmha.tools.pacemaker import cib, crm_mon
    from kvmha.tools.pacemaker.cib import target_role

    host = agent.host
    name = agent.env.instance
    status = crm_mon.query_again(host, timeout=agent.time_left() / 4)
    resource = status.resource(name)
    if not status.is_quorate:
        return "no quorum"
    if resource is None or not (resource.is_managed or resource.is_blocked):
        # Somebody works on it by hand, and may start it again.
        return "it is not managed"
    limit = agent.time_left(1.0)
    host.call_with_timeout(
        lambda: cib.apply_edit(host, lambda root: target_role.write(root, name, target_role.STOPPED), timeout=limit),
        what="the cluster",
        timeout=limit,
    )
    return ""
