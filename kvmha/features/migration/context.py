"""The running cluster with the options of a migration: queried once, and refreshed while guests move."""

from __future__ import annotations

from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.tools.linux import proc_stat

STEAL_TIMEOUT_S = 8.0
"""Seconds to measure the steal time of another node."""


class MigrationContext(LiveCluster):
    """The running cluster, and how its guests are to move."""

    def __init__(self, host: Host, *, is_dry_run: bool = False) -> None:
        super().__init__(host)
        self.read()
        self.is_dry_run = is_dry_run
        """No decision is written to the journal."""
        self.measures_path = False
        """Measure the speed of the path by sending data."""
        self.copies_disks = False
        """The guest's disks are to be copied to the target."""
        self._steal_percents: dict[str, float | None] = {}

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the cluster's nodes, without guest nodes."""
        return tuple(node.name for node in self.status.nodes if not node.is_guest)

    def check_node(self, name: str) -> str:
        """Return a node's name. Raises UserError if there is none of that name."""
        if name not in self.nodes:
            raise UserError(f"no such node: {name or repr(name)} (nodes: {', '.join(self.nodes)})")
        return name

    def steal_percent(self, node: str) -> float | None:
        """Return the processor time that a node loses to its own host; None where root cannot log in there.

        It is measured once for each node.
        """
        if node not in self._steal_percents:
            self._steal_percents[node] = (
                proc_stat.steal_percent(self.host) if node == self.here else self._steal_percent_by_ssh(node)
            )
        return self._steal_percents[node]

    def _steal_percent_by_ssh(self, node: str) -> float | None:
        try:
            completed = self.access.run(node, *proc_stat.TWICE, timeout=STEAL_TIMEOUT_S, ok=None)
        except CommandError:
            return None
        return proc_stat.parse_twice(completed.out) if completed.rc == 0 else None
