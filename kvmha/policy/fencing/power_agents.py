"""Fence agents that switch a node's power, and whether a fenced node may be switched on again."""

from __future__ import annotations

from collections.abc import Iterable

_USUAL_CONTROLLERS = (
    "fence_ipmilan",
    "fence_idrac",
    "fence_ilo4",
    "fence_ilo5",
    "fence_imm",
    "fence_redfish",
    "fence_ipmilanplus",
)

POWER_AGENTS = (
    *_USUAL_CONTROLLERS,
    "fence_apc",
    "fence_apc_snmp",
    "fence_cyberpower_ssh",
    "fence_drac5",
    "fence_eaton_snmp",
    "fence_ilo",
    "fence_ilo2",
    "fence_ilo3",
    "fence_pve",
    "fence_raritan",
    "fence_vbox",
    "fence_virsh",
    "fence_virt",
    "fence_vmware_rest",
    "fence_vmware_soap",
    "fence_wti",
    "fence_xvm",
)
"""Fence agents that take a node's power and can give it back. Others merely cut it off from its disks or its network,
and a node that is let in again without having booted goes on writing.
"""

CONTROLLER_AGENTS = (
    *_USUAL_CONTROLLERS,
    "fence_alom",
    "fence_amt",
    "fence_amt_ws",
    "fence_drac",
    "fence_drac5",
    "fence_ilo",
    "fence_ilo2",
    "fence_ilo3",
    "fence_ilo3_ssh",
    "fence_ilo4_ssh",
    "fence_ilo5_ssh",
    "fence_ilo_mp",
    "fence_ilo_ssh",
    "fence_rsa",
    "fence_rsb",
    "external/ipmi",
)
"""The fence agents of all management controllers. POWER_AGENTS does not grow with them: that would change devices."""

CHASSIS_AGENTS = ("fence_drac5",)
"""Those of them that can also switch a blade of a chassis, which a plug names."""

STRIP_AGENTS = (
    "fence_apc",
    "fence_apc_snmp",
    "fence_cyberpower_ssh",
    "fence_eaton_snmp",
    "fence_eaton_ssh",
    "fence_emerson",
    "fence_eps",
    "fence_ipdu",
    "fence_netio",
    "fence_raritan",
    "fence_raritan_px3",
    "fence_tripplite_snmp",
    "fence_wti",
)
"""Fence agents of power strips: each switches one cable."""

SBD_AGENTS = ("fence_sbd", "external/sbd")

RESET_AGENTS = ("fence_sbd", "fence_watchdog")
"""Fence agents by which a node resets itself. There is nothing that they let a node in to again."""


POWER_ON_ALERT = "/usr/lib/kvmha/power-on"
"""The alert agent that has the cluster switch a fenced node on (handlers/power-on)."""

POWER_ON_NODES = "power_on"
"""The alert's option that names the nodes which it is for."""


def power_on_error(agents: Iterable[str]) -> str:
    """Return why a fenced node must not be switched on by these fence agents, all that there are for it; or nothing."""
    names = tuple(agents)
    other = [agent for agent in names if agent not in (*POWER_AGENTS, *RESET_AGENTS)]
    if other:
        return f"{other[0]}: not known to switch power (the node may still run, cut off from its disks or its network)"
    return "" if names else "it has no fence device"
