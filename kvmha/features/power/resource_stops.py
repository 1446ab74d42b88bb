"""Watch the cluster stop resources for a shutdown; stop on this node what it does not, or cut a guest's power."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

from kvmha.actions.guest_data.running_guest import RunningGuest
from kvmha.cluster.facts.records import DRBD_AGENTS
from kvmha.errors import UserError
from kvmha.features.power import shutdown
from kvmha.features.power.other_work import start_logged
from kvmha.features.power.shutdown import QUERY_TIMEOUT_S
from kvmha.host import CommandError, Host
from kvmha.policy.maintenance.shutdown import Wave
from kvmha.tools.pacemaker import cib, crm_resource
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, ResourceStatus
from kvmha.tools.systemd import systemctl

STEP_LIMIT_S = 300.0
"""Seconds for a step that is not the guests' shutdown."""

STALL_S = 30.0
"""Seconds for which the cluster may do nothing, as after a failed fencing, before a node calls the agents itself."""

PROMOTED: Final = ("Promoted", "Master")


class ResourceStops:
    """The stops of one shutdown, as this node sees them."""

    def __init__(self, host: Host, here: str, say: Callable[[str], None]) -> None:
        self._host = host
        self._here = here
        self._say = say
        self.live: cib.Cib | None = None
        """The configuration, once it has been read."""
        self.is_stalled = False
        self._busy_at = host.now()
        self._cut: set[str] = set()
        self._agents: dict[str, int] = {}

    def expect(self) -> None:
        """Give the cluster its time to begin stops that it has just been asked for."""
        self._busy_at = self._host.now()

    def cut_power(self, waves: Sequence[Wave]) -> None:
        """End those of these guests that run on this node; their agents then find them gone."""
        names = [name for wave in waves for name in wave.guests if name not in self._cut]
        status = shutdown.query_status(self._host) if names else None
        for name in names:
            if self.live is not None and (status is None or name in list_own(status, self._here)):
                try:
                    RunningGuest(self._host, self.live, name, self._here).cut_power()
                    self._say(f"{name}: no time is left for a clean shutdown, so its power is cut")
                except (CommandError, UserError) as error:
                    self._say(f"{name}: cannot cut its power: {error}")
                self._cut.add(name)

    def list_active(self, groups: Sequence[Collection[str]], *, is_whole: bool, calls_agents: bool = True) -> list[str]:
        """Return what is active of these groups; of the first such group, stop here what the cluster does not stop."""
        host = self._host
        status = shutdown.query_status(self._host)
        if status is None:
            return ["what Pacemaker does not tell"] if is_active(host, "pacemaker") else []
        online = {node.name for node in status.nodes if node.is_online and (is_whole or node.name == self._here)}
        seen = [resource for resource in status.resources if online & set(resource.nodes) and _is_in_use(resource)]
        if any(resource.pending not in ("", "Monitoring") for resource in status.resources):
            self._busy_at = host.now()
            self.is_stalled = False
        self.is_stalled = self.is_stalled or host.now() - self._busy_at > STALL_S
        active = [[each for each in seen if each.name.partition(":")[0] in group] for group in groups]
        if not calls_agents:
            active = [[each for each in group if each.is_managed and not self.is_stalled] for group in active]
        for resource in next(filter(None, active), ()):
            is_left = (self.is_stalled or not resource.is_managed) and resource.pending in ("", "Monitoring")
            if is_left and self._here in resource.nodes and resource.name not in self._agents:
                self._say(f"{resource.name}: the cluster does not stop it, so this node stops it directly")
                action = "demote" if resource.agent in DRBD_AGENTS else "stop"
                argv = crm_resource.force_argv(resource.name, action, self._here, self._read_timeout_s(resource))
                self._agents[resource.name] = start_logged(host, *argv)
        return sorted({resource.name for group in active for resource in group})

    def _read_timeout_s(self, resource: ResourceStatus) -> float:
        waves = shutdown.plan_waves(self.live, [resource.name]) if self.live is not None else ()
        return waves[0].seconds if waves else STEP_LIMIT_S


def list_own(status: ClusterStatus | None, here: str) -> set[str]:
    """Return the resources that are active on this node."""
    if status is None:
        return set()
    return {resource.name for resource in status.resources if here in resource.nodes}


def is_active(host: Host, unit: str) -> bool:
    """Tell whether a unit of systemd has not stopped yet."""
    state = host.run(*systemctl.is_active_argv(unit), timeout=QUERY_TIMEOUT_S, ok=None).out.strip()
    return state in ("active", "activating", "deactivating")


def _is_in_use(resource: ResourceStatus) -> bool:
    """Tell whether an active resource has yet to stop; a replica only has to be demoted."""
    return resource.agent not in DRBD_AGENTS or resource.role in (*PROMOTED, "Demoting", "Promoting")
