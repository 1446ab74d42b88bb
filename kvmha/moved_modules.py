"""The names that modules had in earlier releases, for programs that import them so; ``policy`` has its own table.

This module is loaded only after Python has searched for a module of kvmha in vain.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from types import ModuleType

MOVED = {
    "admission.": "actions.admission.",
    "admission.host_devices": "actions.admission.other_nodes",
    "adopt.": "features.adopt.",
    "apply.": "features.apply.",
    "apply.backup_difference": "features.apply.stored_settings",
    "apply.described": "features.apply.described_definitions",
    "backup.": "features.backup.",
    "changes.": "actions.guest_config.",
    "check.": "cluster.check.",
    "copies.": "actions.sandbox.",
    "description.": "cluster.description.",
    "drill.": "features.drill.",
    "facts.": "cluster.facts.",
    "facts.guest_disks": "cluster.facts.written_disks",
    "gather": "cluster.state.node_facts",
    "gather.": "cluster.state.",
    "guest_data.": "actions.guest_data.",
    "guest_data.guest_disks": "actions.guest_data.overwritten_disks",
    "guests.": "features.guests.",
    "guests.disks.guest_disks": "features.guests.disks.changed_guest",
    "images.": "actions.images.",
    "imports.": "features.imports.",
    "incidents.": "features.incidents.",
    "metrics.": "features.metrics.",
    "migration.": "features.migration.",
    "observe.": "alert.",
    "operations.": "actions.command_frame.",
    "outages.": "cluster.downtime.",
    "pages.": "cluster.html.",
    "partitions.": "cluster.whatif.",
    "pools.": "actions.pools.",
    "power.": "features.power.",
    "replication.": "actions.replication.",
    "repositories.": "actions.backup_store.",
    "restore.": "features.restore.",
    "site.": "features.site.",
    "snapshots.": "features.snapshots.",
    "status.": "actions.status.",
    "storage.claims": "storage.exclusive_use",
    "tools.domain.claims": "tools.domain.exclusive_use",
    "update.": "features.update.",
    "watch.": "features.reconcile.",
    "watch.quiet_edit": "tools.pacemaker.quiet_edit",
    "whatif.": "cluster.whatif.",
}
"""Today's name by the old one, below ``kvmha``. A name that ends in a dot is a folder with all that it holds."""


def find_new_name(old_name: str) -> str | None:
    """Return the whole name that a module has today; None if it has not moved."""
    name = old_name.removeprefix("kvmha.")
    if name in MOVED:
        return f"kvmha.{MOVED[name]}"
    folder, _, rest = name.partition(".")
    if f"{folder}." in MOVED:
        return f"kvmha.{MOVED[f'{folder}.']}{rest}".removesuffix(".")
    return None


def find_old_spec(old_name: str) -> ModuleSpec | None:
    """Return how a module is loaded by its old name; None if there was no such module."""
    new_name = find_new_name(old_name)
    new_spec = find_spec(new_name) if new_name else None
    if new_spec is None:
        return None
    is_folder = new_spec.submodule_search_locations is not None or f"{old_name.removeprefix('kvmha.')}." in MOVED
    # The base class of a loader would cost an import.
    return ModuleSpec(old_name, _Loader(new_spec.name), is_package=is_folder)  # type: ignore[arg-type]


class _Loader:
    """Loads today's module in the place of an old one."""

    def __init__(self, new_name: str) -> None:
        self._new_name = new_name

    def create_module(self, _spec: ModuleSpec) -> None:
        """Leave it to Python."""

    def exec_module(self, module: ModuleType) -> None:
        """Let the old name stand for today's module."""
        new = import_module(self._new_name)
        if hasattr(module, "__path__"):
            # An old folder stays a package without files. Else Python would load its modules a second time.
            module.__getattr__ = lambda name: getattr(new, name)  # type: ignore[method-assign]
        else:
            sys.modules[module.__name__] = new
