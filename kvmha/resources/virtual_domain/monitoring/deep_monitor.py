"""Monitors of depth 10 and 20: libvirt, the guest agent, and the guest's service.

Invariant: a guest whose agent is silent counts as failed only if its host is not short of memory or I/O, its
storage answers, and the silence has lasted (agent_silence).
"""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.policy.guests import guest_state
from kvmha.resources.virtual_domain.monitoring import last_reset, service_probes
from kvmha.resources.virtual_domain.monitoring.service_check import ServiceCheck
from kvmha.resources.virtual_domain.monitoring.service_probes import Finding
from kvmha.resources.virtual_domain.stopping import site_departure
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.linux import pressure
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

SERVICE_DEPTH = 20


def monitor_deeply(agent: VirtualDomain, guest: GuestIdentity, pid: int) -> int:
    """Check a guest whose status file says that it runs as this process; return the exit code."""
    has_service = agent.env.check_level >= SERVICE_DEPTH and service_probes.list_probes(agent)
    if has_service:
        # Noted now, as the ping has libvirt write its status file.
        last_reset.read_time(agent.host, agent.env.instance, guest, pid)
    finding = _check_guest_agent(agent, guest)
    if finding is None:
        # It has ended, migrated or been paused between the two checks.
        is_going_down = _is_shutting_down(agent, guest) and qemu_process.find_processes(agent.host, guest)
        return codes.SUCCESS if is_going_down else agent.monitor_by_libvirt(guest)
    if agent.param("on_agent_silent") == guest_state.FAILED and not _is_shutting_down(agent, guest):
        from kvmha.resources.virtual_domain.monitoring import agent_silence

        finding = agent_silence.judge_silence(agent, guest, pid, finding)
    if has_service and finding.code != codes.ERR_GENERIC and not _is_shutting_down(agent, guest):
        finding = service_probes.worse(finding, ServiceCheck(agent, guest, pid).run())
    if finding.code == codes.SUCCESS or _is_shutting_down(agent, guest):
        return codes.SUCCESS
    agent.report.exit_reason(finding.reason)
    return finding.code


def _is_shutting_down(agent: VirtualDomain, guest: GuestIdentity) -> bool:
    """Tell whether a command waits for the guest's shutdown: a restart for its silence would cut its power."""
    is_marked = bool(qemu_process.parse_shutdown_mark(qemu_process.read_status_xml(agent.host, guest)))
    return is_marked or site_departure.is_under_way(agent)


def _check_guest_agent(agent: VirtualDomain, guest: GuestIdentity) -> Finding | None:
    """Check libvirt, and through it the guest agent or at least QEMU; None if libvirt has no such guest running."""
    libvirt = agent.libvirt()
    try:
        domain = libvirt.domain(guest)
        if domain is None or not domain.is_active or domain.seen.state not in guest_state.AWAKE:
            return None
        xml = libvirt.live_definition(guest)
        if xml is None:
            return None
        if has_connected_agent(xml):
            silence = libvirt.agent_error(guest)
            # The agent may have ended on purpose meanwhile, as in an update.
            if silence and has_connected_agent(libvirt.live_definition(guest) or ""):
                return _judge_silence(agent, guest, silence)
            return Finding()
        silence = libvirt.qemu_error(guest)
    except LibvirtError as error:
        if not qemu_process.find_processes(agent.host, guest):
            return None
        return Finding(code=codes.DEGRADED, reason=f"{guest.label} runs, but {error}")
    return Finding(code=codes.DEGRADED, reason=f"{guest.label}: {silence}") if silence else Finding()


def _judge_silence(agent: VirtualDomain, guest: GuestIdentity, silence: str) -> Finding:
    judged_as = agent.param("on_agent_silent")
    if judged_as == guest_state.RUNNING:
        return Finding()
    reason = f"{guest.label}: the guest agent does not answer: {silence}"
    cause = str(pressure.host_pressure(agent.host) or "")
    if not cause and judged_as == guest_state.FAILED:
        cause = agent.find_outer_fault(guest)
    if cause:
        return Finding(code=codes.DEGRADED, reason=f"{guest.label}: the guest agent does not answer, but {cause}")
    return Finding(code=codes.DEGRADED if judged_as == guest_state.DEGRADED else codes.ERR_GENERIC, reason=reason)
