"""The sweep of holds: remove those whose command has died, or whose cause is over.

A command that lives has a claim on its guest, and removes its holds before their end or gives them a later one.
"""

from __future__ import annotations

import functools
from collections.abc import Callable

from kvmha.actions.command_frame import claims
from kvmha.actions.guest_config.blocked_guest import find_source, predict_departure
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.facts import Facts
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.disk_copy import recover_disk_copy
from kvmha.features.reconcile import causes, transition_loops
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.retries import Retries
from kvmha.features.reconcile.turns import repair_each
from kvmha.policy.cluster import holds as kinds
from kvmha.policy.values.units import DAY_S
from kvmha.tools.pacemaker import consent, node_clocks
from kvmha.tools.pacemaker.cib import Element, holds, move_constraint
from kvmha.tools.pacemaker.cib.holds import CibHold
from kvmha.tools.pacemaker.orphaned_moves import remove_orphaned_moves

GRACE_S = 60.0
"""Seconds after their end in which a late command may still be removing its constraints."""

IDLE_TIMEOUT_S = 60.0

NOT_SWEPT = {
    kinds.CUT_NETWORK: "each run writes them anew from the nodes' reports (networks)",
    kinds.SHUTDOWN: "it ends with the standby of its shutdown, also where the watch is not invited (power.leftovers)",
    kinds.EXCLUSION: "it guards data until DRBD's handler has seen the replica current",
    kinds.NEW_DISK: "it guards a half-made disk until its command is run again",
    **dict.fromkeys(kinds.REPLICA_BANS, "it lasts until the replica is repaired (replicas)"),
}


@on.change_of(*on.CAUSES)
def sweep(live: LiveCluster, facts: Facts, retries: Retries, say: Callable[[str], None]) -> bool:
    """Remove those that this node is to remove; tell whether none is left that ends by itself. Raises UserError."""
    found = sorted(holds.read(live.root, *ENDS), key=lambda hold: hold.resource)
    managed = [hold for hold in found if consent.is_managed(live.document, live.status, hold.resource)]
    own = _Sweep(live, facts, retries, say)
    repair_each(managed, lambda hold: ENDS[hold.kind](own, hold))
    return not any(hold.last_date or hold.kind not in kinds.MOVES for hold in found)


class _Sweep:
    """What ends each kind of hold."""

    def __init__(self, live: LiveCluster, facts: Facts, retries: Retries, say: Callable[[str], None]) -> None:
        self._live = live
        self._facts = facts
        self._retries = retries
        self._say = say

    def end_move(self, hold: CibHold) -> None:
        """Remove that of a move or a restart whose command has died, and put the guest's settings back."""
        live = self._live
        name = hold.resource
        # That of a blocked guest goes with the block (failed_migrations).
        if not hold.last_date or find_source(live.root, live.status.resource(name)):
            return
        source = hold.node if hold.kind == kinds.DISK_COPY else ""
        if source or not _is_carried_out(live, name):
            first = min(live.list_online(), default="")
            if live.here != (source or first) or not _has_expired(live, hold) or not LiveCluster(live.host).is_quiet():
                return
            # Only its source knows what a copy has done to the disks.
            if source and recover_disk_copy(MigrationContext(live.host), name, may_change=True, report=self._say):
                return
            if not source and move_constraint.failed_operations(live.root, name):
                # Without its constraint the cluster would act on the failure, by a restart.
                remove_orphaned_moves(live.host, (name,), timeout=IDLE_TIMEOUT_S)
        if live.edit_when_quiet(functools.partial(_remove_move, hold)):
            self._say(f"{name}: removed the constraint that an interrupted migration or restart left behind")

    def end_stay(self, hold: CibHold) -> None:
        """Remove one that keeps nothing any more, or whose migration is to be tried again."""
        live = self._live
        name = hold.resource
        seen = live.status.resource(name)
        if seen is None or seen.is_blocked or seen.pending or seen.nodes not in ((), (live.here,)):
            return
        end = functools.partial(holds.remove, holds=[hold])
        departure = predict_departure(live.host, live.document.edited(end).root, name)
        if hold.node == live.here and departure is not None:
            subject = f"migration of {name}"
            cause = causes.why_no_migration(live, self._facts, GuestResource(live, name), departure.target)
            is_due = self._retries.is_due(subject, cause) and not claims.is_guest_claimed(live.access, name)
            if not is_due or not LiveCluster(live.host).is_quiet():
                return
            self._retries.note_attempt(subject)
        live.edit_when_quiet(end)

    def end_deferred_start(self, hold: CibHold) -> None:
        """Remove those of a replica if no loop comes back without them."""
        own = [each for each in holds.read(self._live.root, hold.kind) if each.resource == hold.resource]
        end = functools.partial(holds.remove, holds=own)
        if hold.resource in self._free_to_start and transition_loops.edit_if_unchanged(self._live, end):
            self._say(f"{hold.resource}: the start is no longer deferred")

    @functools.cached_property
    def _free_to_start(self) -> set[str]:
        return transition_loops.list_free_to_start(self._live)


ENDS = {
    **dict.fromkeys(kinds.MOVES, _Sweep.end_move),
    **dict.fromkeys(kinds.STAYS, _Sweep.end_stay),
    kinds.DEFERRED_START: _Sweep.end_deferred_start,
}


def _has_expired(live: LiveCluster, hold: CibHold) -> bool:
    """Tell whether its end has passed, or is one that a wrong clock gave to a command that has died."""
    left_s = hold.last_date - node_clocks.read_latest(live.host)
    return left_s < -GRACE_S or (left_s > DAY_S and not claims.is_guest_claimed(live.access, hold.resource))


def _is_carried_out(live: LiveCluster, name: str) -> bool:
    """Tell whether the command is dead, and the cluster has carried out its move, with the guest here or stopped."""
    if claims.is_guest_claimed(live.access, name):
        return False
    fresh = LiveCluster(live.host)
    root = fresh.root
    seen = live.refresh_status().resource(name)
    if seen is None or not seen.is_managed or seen.nodes not in ((), (live.here,)):
        return False
    is_half_restarted = not seen.nodes and holds.find(root, name, kinds.RESTART) is not None
    return not is_half_restarted and fresh.is_at_rest()


def _remove_move(hold: CibHold, root: Element) -> None:
    newest = holds.find(root, hold.resource, *kinds.MOVES)
    if newest is not None and newest.last_date == hold.last_date:
        move_constraint.remove(root, hold.resource)
