"""The watcher of a guest that boots (handlers/wait-for-answer): it asks until the guest answers."""

from __future__ import annotations

import os
import posix

from kvmha.host import Host
from kvmha.ocf import codes
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain.monitoring import service_probes
from kvmha.resources.virtual_domain.monitoring.service_check import ServiceCheck
from kvmha.resources.virtual_domain.starting import boot_mark
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

ACTION = "boot"

# Seconds between two questions, and for an answer: at first, and as a share of the boot so far.
INTERVAL_S = 0.5
INTERVAL_SHARE = 0.01
ANSWER_S = 2.0
ANSWER_SHARE = 0.04


def watch(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Ask a marked guest until it answers, is gone, or has had its time to boot."""
    host = agent.host
    mark = boot_mark.read(host, agent.env.instance)
    if "awaited" not in mark:
        return
    boot_mark.publish(host)
    is_asked = False
    while boot_mark.read(host, agent.env.instance).get("since") == mark["since"]:
        status = qemu_process.read_status(host, guest)
        if status is None or str(status.pid) != mark["pid"]:
            boot_mark.remove(agent, mark)
            return
        boot_s = host.now() - float(mark["since"])
        code = _probe(agent, guest, mark["awaited"], max(ANSWER_S, ANSWER_SHARE * boot_s))
        if code == codes.SUCCESS:
            boot_mark.note_answer(agent, status.pid)
            return
        is_asked |= code == codes.ERR_GENERIC
        if host.now() >= float(mark["until"]):
            if not is_asked or _is_probe_doubted(agent, guest, status.pid):
                agent.report.log(f"its {mark['awaited']} is no longer awaited: its outage is counted until it runs")
                boot_mark.remove(agent, mark)
            break
        host.sleep(max(INTERVAL_S, INTERVAL_SHARE * boot_s))
    boot_mark.publish(host)


def _probe(agent: VirtualDomain, guest: GuestIdentity, awaited: str, seconds: float) -> int:
    """Return SUCCESS for an answer, ERR_GENERIC for a service that fails, and DEGRADED if nothing can be asked."""
    if awaited == boot_mark.GUEST_AGENT:
        return (
            codes.SUCCESS if qemu_process.read_agent_channel(agent.host, guest.name) == "connected" else codes.DEGRADED
        )
    limited = type(agent)(agent.env.replace(timeout=seconds * len(service_probes.list_probes(agent))), agent.host)
    finding = service_probes.run_probes(limited, guest.label, 0.0)
    # On a host that is short of memory or I/O, the probe's failure is only degraded.
    return codes.ERR_GENERIC if finding.detail else finding.code


def _is_probe_doubted(agent: VirtualDomain, guest: GuestIdentity, pid: int) -> bool:
    """Tell whether the probe has never answered: a mistyped one must not make an outage without an end."""
    with_new_deadline = type(agent)(agent.env.replace(timeout=10 * boot_mark.STEP_LIMIT_S), agent.host)
    return bool(ServiceCheck(with_new_deadline, guest, pid).find_doubt_of_probe())


def main(agent_class: type[VirtualDomain]) -> NoReturn:
    """Run the watcher, and exit."""
    agent = agent_class(OcfEnv.from_environ([ACTION], os.environ), Host())
    guest = agent.find_guest()
    if guest is not None:
        watch(agent, guest)
    posix._exit(0)
