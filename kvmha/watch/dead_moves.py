"""Remove the constraints of a move or a restart whose command has died, and put the guest's settings back.

A command that lives removes its constraints before their end, or gives them a later one.
"""

from __future__ import annotations

import functools

from kvmha.migration.disk_copy import recover_disk_copy
from kvmha.tools.pacemaker.cib import move_constraint
from kvmha.tools.pacemaker.orphaned_moves import remove_orphaned_moves
from kvmha.tools.pacemaker.quiet_edit import apply_when_quiet, is_quiet

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.migration.context import MigrationContext
    from kvmha.tools.pacemaker.cib import Element

GRACE_S = 60.0
"""Seconds after their end in which a late command may still be removing its constraints."""

IDLE_TIMEOUT_S = 60.0


def remove_dead_moves(context: MigrationContext, say: Callable[[str], None]) -> bool:
    """Remove those that this node is to remove; tell whether there were none at all. Raises CommandError, UserError."""
    host, root = context.host, context.document.root
    ends = {name: move_constraint.find_end(root, name) for name in move_constraint.constrained_resources(root)}
    first = min((node.name for node in context.status.nodes if node.is_online and node.kind == "member"), default="")
    for name, end in ends.items():
        holder = move_constraint.held_node(root, name)
        if not 0 < end < host.wall_clock() - GRACE_S or context.here != (holder or first):
            continue
        if not is_quiet(host):
            break
        if holder:
            # Only that node knows what the copy has done to the disks.
            if recover_disk_copy(context, name, may_change=True, report=say):
                continue
        elif move_constraint.failed_operations(root, name):
            # Without its constraint the cluster would act on the failure, by a restart.
            remove_orphaned_moves(host, (name,), timeout=IDLE_TIMEOUT_S)
        if apply_when_quiet(host, functools.partial(_remove, name, end)):
            say(f"{name}: removed the constraint that an interrupted migration or restart left behind")
    return not any(ends.values())


def _remove(name: str, end: float, root: Element) -> None:
    if move_constraint.find_end(root, name) == end:
        move_constraint.remove(root, name)
