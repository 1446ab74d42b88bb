"""The record of the last update of the nodes, in the cluster's configuration."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.policy.maintenance.update_run import UpdateRun
from kvmha.store.blocks import UPDATE
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties


def read(live: Cib) -> UpdateRun | None:
    """Return the last update; None if there was none. Raises UserError if it cannot be read."""
    return UPDATE.find(own_properties.read(live, UPDATE), UpdateRun)


def write(root: Element, run: UpdateRun) -> None:
    """Write an update into a configuration, in place of the last one."""
    own_properties.put(root, UPDATE, "", UPDATE.render(run))


def find_updated_node(live: Cib) -> str:
    """Return the node whose update has begun and is not done; empty if there is none, or that cannot be read."""
    try:
        run = read(live)
    except UserError:
        return ""
    node = run.next_node if run is not None else None
    return node.node if node is not None and node.is_in_progress else ""
