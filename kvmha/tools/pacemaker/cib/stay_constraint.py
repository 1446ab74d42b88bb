"""The constraint that keeps a guest on its node after a failed migration. It holds up no failover.

Its score ties with that of any wish for another node, and in a tie Pacemaker leaves a resource where it runs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.tools.pacemaker.cib import editor, move_constraint
from kvmha.tools.pacemaker.cib.move_constraint import STAY_PREFIX

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

LIFETIME_S = 3600


def add(root: Element, guest: str, node: str, *, now: float) -> None:
    """Have a guest prefer its node for LIFETIME_S, or until ``move_constraint`` orders something else."""
    move_constraint.end_stay(root, guest)
    name = editor.unused_id(root, f"{STAY_PREFIX}{guest}")
    location = root.makeelement("rsc_location", {"id": name, "rsc": guest})
    rule = root.makeelement("rule", {"id": f"{name}.rule", "score": "INFINITY", "boolean-op": "and"})
    location.append(rule)
    move_constraint.add_node_expression(rule, "eq", node)
    move_constraint.add_end_date(rule, int(now) + LIFETIME_S)
    editor.find_or_add_section(root, "constraints").append(location)


def read(root: Element) -> dict[str, str]:
    """Return the node of each guest that has one."""
    return {
        location.get("rsc", ""): expression.get("value", "")
        for location in root.iterfind("configuration/constraints/rsc_location")
        if location.get("id", "").startswith(STAY_PREFIX)
        for expression in location.iter("expression")
    }
