"""Tell people that a lost node cannot be fenced, and which command lets the cluster go on."""

from __future__ import annotations

from kvmha import alert
from kvmha.nodes import own_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus

KIND = "node-not-fenced"

OLDEST_FAILURE_S = 60.0
"""A fencing that has failed longer before the first look belongs to an earlier loss."""


class UnfencedAlerts:
    """Sends one alert for each loss of a node, as soon as all its fencing levels have failed once."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._lost_at: dict[str, float] = {}
        self._told: set[str] = set()

    def send_due(self, status: ClusterStatus) -> None:
        """Look at the cluster, and send what is due. Never raises."""
        now = self._host.wall_clock()
        lost = [node.name for node in status.nodes if node.is_unclean and not node.is_online]
        self._lost_at = {name: self._lost_at.get(name, now) for name in lost}
        self._told.intersection_update(lost)
        failed_at = status.last_fencings("failed")
        due = [name for name in lost if name in failed_at and failed_at[name] >= self._lost_at[name] - OLDEST_FAILURE_S]
        if not self._told.issuperset(due):
            self._told.update(due)
            here = own_name(self._host, [node.name for node in status.nodes])
            alert.tell(self._host, KIND, ", ".join(due), _describe(status, due, here))


def _describe(status: ClusterStatus, nodes: list[str], here: str) -> str:
    names = ", ".join(nodes)
    effect = f"The guests of {names} start nowhere else"
    if any(
        resource.agent.lower().endswith(":drbd") and set(resource.nodes) & set(nodes) for resource in status.resources
    ):
        effect += f", and all guests with a DRBD replica on {names} stand still"
    command = " ".join(("kvmha cluster start", *(f"--without {node}" for node in nodes)))
    return (
        f"{names}: lost, and cannot be fenced, as when a host has no mains. {effect}. "
        f"Make sure that {names} has no power, and only then run on {here}: {command}"
    )
