"""How the nodes of a cluster are updated: in which order, and how long that takes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.record import Record

if TYPE_CHECKING:
    from kvmha.policy.migration.drain_plan import DrainMove

# About what an installation takes, and each package.
START_S = 20.0
PACKAGE_S = 1.5

REJOIN_S = 20.0
"""About what a node takes to leave the cluster and to join it again."""

SHUTDOWN_S = 15.0
DEFAULT_BOOT_S = 90.0
"""What a boot takes where systemd does not tell."""


class NodeUpdatePlan(Record):
    """What an update does to a node."""

    node: str
    updates: tuple[PackageUpdate, ...] = ()
    needs_reboot: bool = False
    """After the installation, or since an earlier one."""
    boot_s: float = DEFAULT_BOOT_S
    moves: tuple[DrainMove, ...] = ()
    """Where its guests go meanwhile."""
    drain_s: float = 0.0
    problems: tuple[str, ...] = ()
    """What keeps it from being updated."""
    left_out: tuple[PackageUpdate, ...] = ()
    """Newer packages that are not installed: held, excluded, out in phases, or possible only if another is removed."""

    @property
    def has_work(self) -> bool:
        """Tell whether anything is known that is to be done."""
        return bool(self.updates) or self.needs_reboot

    @property
    def is_up_to_date(self) -> bool:
        """Tell whether there is nothing to do."""
        return not (self.has_work or self.problems)

    @property
    def seconds(self) -> float:
        """About how long it takes, until the guests are back."""
        if not self.has_work:
            return 0.0
        packages_s = START_S + len(self.updates) * PACKAGE_S if self.updates else 0.0
        reboot_s = SHUTDOWN_S + self.boot_s if self.needs_reboot else 0.0
        return 2 * self.drain_s + packages_s + reboot_s + REJOIN_S


def order_nodes(nodes: Sequence[str], own_name: str) -> tuple[str, ...]:
    """Return the nodes in the order of their updates: the one that runs the update comes last."""
    return tuple(sorted(nodes, key=lambda node: (node == own_name, node)))
