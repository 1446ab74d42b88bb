"""The constraint that keeps a guest on its node after a failed migration, or on its way to a migration's target.

Its score ties with that of any wish for another node, and in a tie Pacemaker leaves a resource where it runs. It holds
up no failover, and kvmha cluster watch removes it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import editor, move_constraint, node_status
from kvmha.tools.pacemaker.cib.move_constraint import STAY_PREFIX

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

LIFETIME_S = 3600

TARGET_MARK = ".target"
"""How the id of the rule ends if it names a migration's target."""


def add(root: Element, guest: str, node: str, *, now: float, mark: str = ".rule") -> None:
    """Have a guest prefer its node for LIFETIME_S, or until ``move_constraint`` orders something else."""
    move_constraint.end_stay(root, guest)
    name = editor.unused_id(root, f"{STAY_PREFIX}{guest}")
    location = root.makeelement("rsc_location", {"id": name, "rsc": guest})
    rule = root.makeelement("rule", {"id": f"{name}{mark}", "score": "INFINITY", "boolean-op": "and"})
    location.append(rule)
    move_constraint.add_node_expression(rule, "eq", node)
    move_constraint.add_end_date(rule, int(now) + LIFETIME_S)
    editor.find_or_add_section(root, "constraints").append(location)


def keep_targets(before: Element, root: Element, *, now: float) -> None:
    """Have the guests that the cluster migrates on its own keep their targets through a change of the configuration.

    After each change the scheduler places all guests again, and a migrating guest has no stickiness. If it
    gets the third node, it is restarted there (seen with Pacemaker 2.1.5).
    """
    if len(root.findall("configuration/nodes/node")) < 3:
        return
    # The command that moves a guest may also take its order back.
    ordered = {*move_constraint.constrained_resources(before), *move_constraint.constrained_resources(root)}
    kept = read(root)
    for result in node_status.operation_results(root):
        guest = result.resource
        if result.operation != "migrate_to" or result.agent != GUEST_AGENT or guest in ordered:
            continue
        target = node_status.find_migration_target(root, guest, result.node)
        if target and kept.get(guest) != target and editor.find_element(root, guest) is not None:
            add(root, guest, target, now=now, mark=TARGET_MARK)


def read(root: Element) -> dict[str, str]:
    """Return the node of each guest that has one."""
    return {
        location.get("rsc", ""): expression.get("value", "")
        for location in root.iterfind("configuration/constraints/rsc_location")
        if location.get("id", "").startswith(STAY_PREFIX)
        for expression in location.iter("expression")
    }
