"""The line split of a pair whose timer chooses the survivor: a delay that is about to be set is no fault."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.cluster.state.node_report import NodeReport
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.fencing import survivor
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.protection.node_points import judge_split
from kvmha.problem import WELL
from kvmha.tools.systemd import systemctl

TIMEOUT_S = 5.0


def with_timer(
    host: Host, status: ProtectionStatus, snapshot: ClusterSnapshot, reports: Mapping[str, NodeReport]
) -> ProtectionStatus:
    """Return the status with what the timer will mend, if it runs here and is not off on the node that has to act."""
    if all(point.level == WELL for point in status.points if point.code == "split"):
        return status
    try:
        units = systemctl.query_units(host, survivor.TIMER, timeout=TIMEOUT_S)
    except CommandError:
        return status
    for name in reports.keys() & {survivor.find_yielding_node(snapshot) or snapshot.dc}:
        units += tuple(unit for unit in reports[name].facts.units or () if unit.name == survivor.TIMER)
    if not units or not all(unit.is_active for unit in units):
        return status
    (point,) = judge_split(snapshot, has_timer=True)
    return status.with_point(point)
