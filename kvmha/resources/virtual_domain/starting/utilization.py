"""Write a guest's processors and memory to the cluster's utilization attributes, after a start or migration."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.pacemaker import crm_utilization

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.libvirt import LocalLibvirt

COMMAND_LIMIT = 10.0
"""Seconds for one read or write in the cluster."""

RESERVE = 5.0
"""Seconds kept for the end of the action; with no more than that left, nothing is written."""


def write(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> None:
    """Write the utilization attributes that the parameters ask for; a failure is only logged."""
    names = {
        "autoset_utilization_cpu": "cpu",
        "autoset_utilization_host_memory": "host_memory",
        "autoset_utilization_hv_memory": "hv_memory",
    }
    attributes = [attribute for parameter, attribute in names.items() if agent.param(parameter)]
    if not attributes:
        return
    try:
        size = libvirt.size(guest)
        if size is None:
            return
        # The instances of a clone share their configuration.
        resource = agent.env.resource
        for name in attributes:
            value = size.cpus if name == "cpu" else size.memory_mib
            timeout = min(COMMAND_LIMIT, agent.time_left(RESERVE) / 2)
            if timeout <= 0:
                agent.report.log(f"{guest.label}: no time left to write its utilization {name}", warning=True)
                return
            if crm_utilization.set_utilization(agent.host, resource, name, value, timeout):
                agent.report.log(f"wrote the utilization {name}={value} of {guest.label}")
    except CommandError as error:
        agent.report.log(f"{guest.label}: cannot write its utilization: {error}", warning=True)
