"""Fence devices as resources, and the levels in which they are tried."""

from __future__ import annotations

from kvmha.cluster.description.cluster_yaml import PlacedDevice, fence_devices, is_pair
from kvmha.cluster.description.configuration.parts import Part
from kvmha.cluster.description.configuration.settings import (
    device_timeout_s,
    sbd_fencing_time_s,
    time_before_watchdog_s,
)
from kvmha.cluster.description.fields import ClusterDescription, Sbd
from kvmha.cluster.description.fields.nodes import LATER
from kvmha.policy import timing
from kvmha.policy.fencing import power_agents
from kvmha.policy.fencing.fencing_levels import WATCHDOG
from kvmha.tools.fencing.fence_agent import PLUG_OPTIONS
from kvmha.tools.pacemaker.cib import Alert, FencingLevel, Location, Operation, Resource

SBD_DEVICE = "fence-sbd"

POWER_ON_TIMEOUT = "360s"
"""Time for both attempts, each with a query of the cluster and a fence agent that times out."""

OPERATIONS = (
    Operation(name="start", interval="0s", timeout="60s"),
    Operation(name="stop", interval="0s", timeout="20s"),
    Operation(name="monitor", interval="60s", timeout="60s"),
)

META = {"migration-threshold": "1", "failure-timeout": "3600s"}
"""A device that has failed on a node is not started there again until the watch sees it answer, or an hour is over.

Each start of a dead one would hold up all decisions, just when its host is lost. A stopped device still fences: the
fencer registers devices from the configuration, and reads no fail counts (fenced_scheduler.c, 2.1.5 to 3.0.2).
"""


def fence_device_parts(description: ClusterDescription) -> tuple[Part, ...]:
    """Return the fence devices: those of each node, then that of sbd."""
    device_parts = [_fence_device_part(device, description) for device in fence_devices(description)]
    if description.sbd and description.sbd.devices:
        device_parts.append(_sbd_part(description.sbd, description))
    return tuple(device_parts)


def fencing_levels(description: ClusterDescription) -> tuple[FencingLevel, ...]:
    """Return the fencing levels; none if each node has one device, which Pacemaker finds by itself."""
    by_node = _arrange_levels(description)
    if all(sum(map(len, levels.values())) == 1 for levels in by_node.values()):
        return ()
    return tuple(
        FencingLevel(id=f"fl-{node}-{index}", target=node, index=str(index), devices=tuple(levels[index]))
        for node, levels in by_node.items()
        for index in sorted(levels)
    )


def _arrange_levels(description: ClusterDescription) -> dict[str, dict[int, list[str]]]:
    by_node: dict[str, dict[int, list[str]]] = {node.name: {} for node in description.nodes}
    for device in fence_devices(description):
        by_node[device.node].setdefault(device.level, []).append(device.id)
    sbd = description.sbd
    if sbd:
        for node_levels in by_node.values():
            last = max(node_levels, default=0) + 1
            node_levels.setdefault(sbd.level or last, []).append(SBD_DEVICE if sbd.devices else WATCHDOG)
    return by_node


def _find_delayed(description: ClusterDescription) -> str:
    """Return the device that waits, so that the first node of a pair survives if both count the same; or nothing.

    It is the one that is tried first, and no other: the fencer adds up the delays of all devices that it runs, while
    priority-fencing-delay counts once.
    """
    if not is_pair(description) or not description.timing.fencing_delay:
        return ""
    levels = _arrange_levels(description)[description.nodes[0].name]
    return levels[min(levels)][0] if levels else ""


def nodes_powered_on_later(description: ClusterDescription) -> tuple[str, ...]:
    """Return the nodes that are switched on after their fencing, not as part of it.

    Nodes whose devices have a pcmk_reboot_action, or may not switch power, are not among them.
    """
    if description.timing.power_on != LATER:
        return ()
    return tuple(
        node.name
        for node in description.nodes
        if node.fencing
        and all(
            device.agent in power_agents.POWER_AGENTS and "pcmk_reboot_action" not in device.options
            for device in node.fencing
        )
    )


def power_on_alerts(description: ClusterDescription) -> tuple[Alert, ...]:
    """Return the alert that switches these nodes on, if there are any."""
    names = " ".join(nodes_powered_on_later(description))
    alert = Alert(
        id="kvmha-power-on",
        path=power_agents.POWER_ON_ALERT,
        params={power_agents.POWER_ON_NODES: names},
        meta={"timeout": POWER_ON_TIMEOUT},
    )
    return (alert,) if names else ()


def _fence_device_part(device: PlacedDevice, description: ClusterDescription) -> Part:
    params = {"pcmk_host_list": device.node, **device.options}
    if device.id == _find_delayed(description) and "pcmk_delay_base" not in device.options:
        params["pcmk_delay_base"] = _format_delays({device.node: description.timing.fencing_delay})
    sbd = description.sbd
    devices_time_s = time_before_watchdog_s(description)
    if sbd and devices_time_s > timing.STONITH_TIMEOUT_S and "pcmk_reboot_timeout" not in device.options:
        # Without this, each device could use up stonith-timeout, which is the sum for all of them.
        timeout = f"{device_timeout_s(sbd)}s"
        params = {**params, "pcmk_reboot_timeout": timeout, "pcmk_off_timeout": params.get("pcmk_off_timeout", timeout)}
    if any(name in device.options for name in PLUG_OPTIONS) and "pcmk_host_argument" not in device.options:
        # Since 3.0.1 Pacemaker passes the node's name as plug even if port is set, and the agent may use either.
        params["pcmk_host_argument"] = "none"
    if device.node in nodes_powered_on_later(description):
        params["pcmk_reboot_action"] = "off"
    # A node could not report its own death.
    avoid = Location(id=f"{device.id}-not-on-{device.node}", resource=device.id, node=device.node, score="-INFINITY")
    primitive = Resource(id=device.id, agent=f"stonith:{device.agent}", params=params, meta=META, operations=OPERATIONS)
    return Part(title=f"fence device {device.id}", primitive=primitive, constraints=(avoid,))


def _sbd_part(sbd: Sbd, description: ClusterDescription) -> Part:
    timeout = f"{sbd_fencing_time_s(sbd)}s"
    nodes = [node.name for node in description.nodes]
    params = {
        "pcmk_host_list": " ".join(nodes),
        "devices": ",".join(sbd.devices),
        "pcmk_reboot_timeout": timeout,
        "pcmk_off_timeout": timeout,
    }
    if _find_delayed(description) == SBD_DEVICE:
        params["pcmk_delay_base"] = _format_delays({nodes[0]: description.timing.fencing_delay, nodes[1]: 0})
    primitive = Resource(id=SBD_DEVICE, agent="stonith:fence_sbd", params=params, operations=OPERATIONS)
    return Part(title=f"fence device {SBD_DEVICE}", primitive=primitive)


def _format_delays(by_node: dict[str, int]) -> str:
    """Return the value of pcmk_delay_base that delays the fencing of each of these nodes by its seconds.

    Pacemaker 2.1.2 to 3.0.1 log an error for each delay without a node's name, and take the first name that the node's
    own name begins with (fenced_commands.c): so each delay has a name, and longer names come first.
    """
    return ";".join(f"{node}:{by_node[node]}s" for node in sorted(by_node, key=len, reverse=True))
