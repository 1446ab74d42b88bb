"""A node's fencing levels by a cluster's configuration, as ``kvmha.policy.fencing_levels`` models them."""

from __future__ import annotations

from kvmha.facts import fence_times
from kvmha.policy import fencing_levels
from kvmha.policy.cluster_snapshot import NodeFenceDevice

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from kvmha.facts.fence_times import QueryTime
    from kvmha.facts.records import Facts, FenceDevice
    from kvmha.policy.fencing_levels import Level


def list_levels(
    facts: Facts, node: str, *, users: Collection[str] = (), query_times: Mapping[str, QueryTime] | None = None
) -> tuple[Level, ...]:
    """Return the levels that can fence a node, that of its watchdog among them.

    With ``users``, a level is left out if none of these nodes may use one of its devices. ``query_times`` are by
    device; without them, those of the recorded trials count.
    """
    asked = fence_times.measured_query_times(facts) if query_times is None else query_times
    is_alternative = not facts.topology_of(node)
    devices = []
    for number, names in facts.working_levels(node).items():
        configured = [facts.fence_device(name) for name in names if name != fencing_levels.WATCHDOG]
        if users and any(set(users) <= set(device.banned) for device in configured):
            continue
        for device in configured:
            timed = _build_device(facts, device, node, asked.get(device.id), is_alone=len(names) == 1)
            devices.append(timed.replace(level=number, is_alternative=is_alternative))
        if fencing_levels.WATCHDOG in names:
            devices.append(fencing_levels.watchdog_device(number, facts.watchdog_wait_s))
    return fencing_levels.group_levels(devices)


def get_configured(facts: Facts, devices: Iterable[NodeFenceDevice]) -> tuple[FenceDevice, ...]:
    """Return devices of a level with their options, to run their agents; a watchdog has none."""
    return tuple(facts.fence_device(device.name) for device in devices if device.name != fencing_levels.WATCHDOG)


def _build_device(
    facts: Facts, device: FenceDevice, node: str, query_time: QueryTime | None, *, is_alone: bool
) -> NodeFenceDevice:
    duration = fence_times.predict_duration(facts, device, query_time, is_alone=is_alone)
    return NodeFenceDevice(
        name=device.id,
        agent=device.agent,
        delay_s=device.delay_base_s(node),
        delay_most_s=max(device.delay_base_s(node), device.delay_max_s),
        steered=device.steered_delay,
        unsteered=_list_configured_delays(device, node) if device.steered_delay else None,
        agent_delay_s=device.agent_delay_s,
        usual_s=duration.usual_s,
        off_s=duration.off_s,
        most_s=duration.most_s,
        is_measured=duration.is_measured,
        timeout_s=duration.timeout_s,
    )


def _list_configured_delays(device: FenceDevice, node: str) -> tuple[float, float]:
    delay_s = device.configured_delay_s(node)
    return delay_s, max(delay_s, device.delay_max_s)
