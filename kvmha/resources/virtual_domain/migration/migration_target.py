"""The target node of a migration, and whether it can still answer.

libvirt waits for a target as long as the connection exists, and that is never closed if the target has died.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable, domain_log
from kvmha.tools.pacemaker import crm_mon

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.libvirt import Libvirt
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus

INTERVAL = 2.0
"""Seconds between two questions to the cluster."""

LIMIT = 3.0
"""Seconds for an answer of the cluster, or of the target's libvirt."""

LOG_LIMIT = 10.0
"""Seconds to read a guest's log through the target's libvirt, which opens every file of the folder first."""


class MigrationTarget:
    """The target node, and whether it was fenced since the migration started."""

    def __init__(self, agent: VirtualDomain, name: str, libvirt: Libvirt) -> None:
        self.name = name
        self.libvirt = libvirt
        self._agent = agent
        self.first_status: ClusterStatus | None = None
        """The cluster at the beginning of the migration."""
        self._asked_at = 0.0
        self._was_fenced = False

    def record_fencings(self) -> None:
        """Record the fencings of the node until now, once: later ones belong to the migration."""
        if self.first_status is not None or not self._is_due():
            return
        self.first_status = status = self._query_cluster()
        if status is not None and status.losses_of_power(self.name) and (node := status.node(self.name)):
            # It may have been fenced while the migration was prepared.
            self._was_fenced = not node.is_online and not node.is_unclean

    def was_fenced(self, *, now: bool = False) -> bool | None:
        """Tell whether the node was fenced since ``record_fencings``, as of some seconds ago at most.

        None if the cluster, which answered before, does not answer ``now``.
        """
        if self._was_fenced or self.first_status is None or not self._is_due(now=now):
            return self._was_fenced
        status = self._query_cluster()
        if status is None:
            return None
        # Compared as text, not by a clock: the clocks of two nodes may differ.
        self._was_fenced = not set(status.losses_of_power(self.name)) <= set(
            self.first_status.losses_of_power(self.name)
        )
        return self._was_fenced

    def answers(self) -> bool:
        """Tell whether the node's libvirt answers a call that does not wait for a guest."""
        try:
            self.libvirt.versions(limit=LIMIT)
        except LibvirtError:
            return False
        return True

    def may_have_run(self, guest: str) -> bool:
        """Tell whether a guest that arrived, and is not there any more, may have run there.

        The log of its domain decides; if it cannot be read, the guest may have run. Raises LibvirtUnreachable.
        """
        try:
            return domain_log.may_have_run(
                self.libvirt.read_file_tail(domain_log.log_path(guest), domain_log.TAIL_BYTES, limit=LOG_LIMIT)
            )
        except LibvirtUnreachable:
            raise
        except LibvirtError as error:
            self._agent.report.log(f"cannot tell whether {guest} ran on {self.name}: {error}", warning=True)
            return True

    def _is_due(self, *, now: bool = False) -> bool:
        at = self._agent.host.now()
        if not now and self._asked_at and at - self._asked_at < INTERVAL:
            return False
        self._asked_at = at
        return True

    def _query_cluster(self) -> ClusterStatus | None:
        try:
            return crm_mon.query(self._agent.host, timeout=min(LIMIT, self._agent.time_left()))
        except CommandError:
            return None
