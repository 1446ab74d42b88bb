"""The hold that keeps a guest on its node after a failed migration, or on its way to a migration's target.

Its score ties with that of any wish for another node, and in a tie Pacemaker leaves a resource where it runs. It
delays no failover, and kvmha cluster watch removes it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy.cluster.holds import STAY, STAYS, TARGET
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import editor, holds, node_status

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

LIFETIME_S = 3600


def add(root: Element, guest: str, node: str, *, now: float, kind: str = STAY) -> None:
    """Have a guest prefer its node for LIFETIME_S, or until ``move_constraint`` moves it."""
    holds.remove(root, [holds.find(root, guest, *STAYS)])
    holds.add(root, holds.CibHold(kind=kind, resource=guest, node=node, until=int(now) + LIFETIME_S))


def keep_targets(before: Element, root: Element, *, now: float) -> None:
    """Have the guests that the cluster migrates on its own keep their targets through a change of the configuration.

    After each change the scheduler places all guests again, and a migrating guest has no stickiness. If it
    gets the third node, it is restarted there (seen with Pacemaker 2.1.5).
    """
    if len(root.findall("configuration/nodes/node")) < 3:
        return
    # The command that moves a guest may also take the move back.
    ordered = {*holds.list_moved(before), *holds.list_moved(root)}
    kept = {hold.resource: hold.node for hold in holds.read(root, *STAYS)}
    for result in node_status.operation_results(root):
        guest = result.resource
        if result.operation != "migrate_to" or result.agent != GUEST_AGENT or guest in ordered:
            continue
        target = node_status.find_migration_target(root, guest, result.node)
        if target and kept.get(guest) != target and editor.find_element(root, guest) is not None:
            add(root, guest, target, now=now, kind=TARGET)
