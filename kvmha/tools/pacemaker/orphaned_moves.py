"""The constraints that a command of kvmha leaves if it is killed while it moves a guest."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from kvmha.host import Host
from kvmha.tools.pacemaker import cib, crm_mon, crm_resource, probes
from kvmha.tools.pacemaker.cib import holds, move_constraint

CLUSTER_TIMEOUT_S = 30.0
CLEANUP_TIMEOUT_S = 60.0


def remove_orphaned_moves(host: Host, guests: Iterable[str], *, timeout: float) -> None:
    """Remove kvmha's own constraints of these guests, once their moves are over; an administrator's stay.

    Raises CommandError if the moves are not over in time.
    """
    ours = frozenset(guests)
    if not ours & set(holds.list_moved(cib.parse_tree(cib.query(host)))):
        return
    # Without its constraint the cluster would stop a guest that is half over.
    crm_resource.wait_idle(host, timeout=timeout)
    status = crm_mon.query(host, timeout=CLUSTER_TIMEOUT_S)
    root = cib.parse_tree(cib.query(host))
    for guest in sorted(ours & set(holds.list_moved(root))):
        resource = status.resource(guest) if status is not None else None
        nodes = [node.name for node in status.nodes if node.is_online] if status is not None else []
        runs_on = move_constraint.find_running_node(root, guest, resource.nodes) if resource is not None else ""
        probes.refresh_after_migration(host, guest, nodes, runs_on=runs_on, timeout=CLEANUP_TIMEOUT_S)
        cib.apply_edit(host, partial(move_constraint.remove, resource=guest))
