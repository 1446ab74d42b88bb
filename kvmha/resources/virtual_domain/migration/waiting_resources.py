"""Find the resources of a fenced node, which Pacemaker starts elsewhere only when a migration has ended."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.pacemaker import crm_mon

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus

INTERVAL_S = 3.0
"""Between two questions to the cluster, and for its answer."""


class WaitingResources:
    """What runs on the nodes that have no part in a migration."""

    def __init__(self, agent: VirtualDomain) -> None:
        self._agent = agent
        self._asked_at = agent.host.now()
        self._places: dict[str, str] = {}

    def describe(self, first: ClusterStatus | None) -> str:
        """Return who waits, or nothing; ``first`` is the cluster at the beginning of the migration."""
        host = self._agent.host
        if first is None or len(first.nodes) < 3 or host.now() - self._asked_at < INTERVAL_S:
            return ""
        try:
            status = crm_mon.query(host, timeout=min(INTERVAL_S, self._agent.time_left()))
        except CommandError:
            status = None
        self._asked_at = host.now()
        if status is None or not status.has_majority:
            return ""
        before = self._places or _find_places(first)
        now = _find_places(status)
        off = {node.name for node in status.nodes if not node.is_online} - {self._agent.env.migrate_target}
        fenced = {name for name in off if set(status.losses_of_power(name)) - set(first.losses_of_power(name))}
        waiting = sorted(name for name, node in before.items() if node in fenced and name not in now)
        if not waiting:
            self._places = now
            return ""
        return f"{before[waiting[0]]} was fenced, and the failover of {waiting[0]} comes first"


def _find_places(status: ClusterStatus) -> dict[str, str]:
    """Return a node of each resource that is active or starting. A fence device works without being started."""
    active = (each for each in status.resources if each.nodes and not each.agent.startswith("stonith:"))
    return {resource.name: resource.nodes[0] for resource in active}
