"""Remove the constraints of a move or a restart whose command has died, and put the guest's settings back.

A command that lives has a claim on its guest, and removes its constraints before their end or gives them a later one.
"""

from __future__ import annotations

import functools
from collections.abc import Callable

from kvmha.actions.command_frame import claims
from kvmha.actions.guest_config.blocked_guest import find_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.disk_copy import recover_disk_copy
from kvmha.policy.cluster.claims import DRAIN, READ
from kvmha.policy.cluster.holds import DISK_COPY, MOVES, RESTART
from kvmha.policy.values.units import DAY_S
from kvmha.tools.pacemaker import consent, node_clocks
from kvmha.tools.pacemaker.cib import Element, holds, move_constraint
from kvmha.tools.pacemaker.orphaned_moves import remove_orphaned_moves

GRACE_S = 60.0
"""Seconds after their end in which a late command may still be removing its constraints."""

IDLE_TIMEOUT_S = 60.0


def remove_dead_moves(context: MigrationContext, say: Callable[[str], None]) -> bool:
    """Remove those that this node is to remove; tell whether there were none at all. Raises CommandError, UserError."""
    host = context.host
    root = context.document.root
    moves = sorted(holds.read(root, *MOVES), key=lambda hold: hold.resource)
    first = min((node.name for node in context.status.nodes if node.is_online and node.kind == "member"), default="")
    for hold in moves:
        name, end = hold.resource, hold.last_date
        if not consent.is_managed(context.document, context.status, name):
            continue
        source = hold.node if hold.kind == DISK_COPY else ""
        if find_source(root, context.status.resource(name)):
            # It goes with the block (failed_migrations).
            continue
        if end and not source and _is_over(context, name):
            _remove_and_say(context, name, end, say)
            continue
        if not end or context.here != (source or first) or not _has_expired(context, name, end):
            continue
        if not LiveCluster(host).is_quiet():
            break
        if source:
            # Only that node knows what the copy has done to the disks.
            if recover_disk_copy(context, name, may_change=True, report=say):
                continue
        elif move_constraint.failed_operations(root, name):
            # Without its constraint the cluster would act on the failure, by a restart.
            remove_orphaned_moves(host, (name,), timeout=IDLE_TIMEOUT_S)
        _remove_and_say(context, name, end, say)
    return not any(hold.last_date for hold in moves)


def is_claimed(context: MigrationContext, name: str) -> bool:
    """Tell whether a command that lives may move or change a guest. Raises CommandError."""
    # Each node ends the claims of its own dead commands.
    claims.publish(context.access)
    held = claims.query(context.access)
    return any(claim.kind == DRAIN or (claim.kind != READ and name in claim.guests) for claim in held)


def _has_expired(context: MigrationContext, name: str, end: float) -> bool:
    """Tell whether an end has passed, or is one that a wrong clock gave to a command that has died."""
    left_s = end - node_clocks.read_latest(context.host)
    return left_s < -GRACE_S or (left_s > DAY_S and not is_claimed(context, name))


def _is_over(context: MigrationContext, name: str) -> bool:
    """Tell whether the command is dead, and the cluster has carried out its move, with the guest here or stopped."""
    if is_claimed(context, name):
        return False
    live = LiveCluster(context.host)
    root = live.root
    seen = context.refresh_status().resource(name)
    if seen is None or not seen.is_managed or seen.nodes not in ((), (context.here,)):
        return False
    is_half_restarted = not seen.nodes and holds.find(root, name, RESTART) is not None
    return not is_half_restarted and live.is_at_rest()


def _remove_and_say(context: MigrationContext, name: str, end: float, say: Callable[[str], None]) -> None:
    if context.edit_when_quiet(functools.partial(_remove, name, end)):
        say(f"{name}: removed the constraint that an interrupted migration or restart left behind")


def _remove(name: str, end: float, root: Element) -> None:
    hold = holds.find(root, name, *MOVES)
    if (hold.last_date if hold else 0.0) == end:
        move_constraint.remove(root, name)
