"""Have the cluster restart a guest that a failed migration has left paused, and blocked.

The target may have written to its disks, so it must not go on from its memory here. on-fail=block is meant for a guest
that keeps running; this one would wait for a person.

Invariant: nothing is resumed or ended here. The cluster probes all nodes again, and decides by what it finds.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.blocked_guests import has_copy_on
from kvmha.features.reconcile.turns import repair_each
from kvmha.resources.virtual_domain import started_domains
from kvmha.tools.pacemaker import consent, probes
from kvmha.tools.pacemaker.orphaned_moves import CLEANUP_TIMEOUT_S
from kvmha.tools.qemu import qemu_process


@on.change_of(on.status, on.domains, on.agent_notes)
def unblock_paused_sources(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Clear the failure of those on this node; tell whether no guest is paused for a migration. Raises UserError."""
    paused = [guest for guest in list_guests_on(live, live.here) if is_paused_for_migration(guest)]
    online = [node.name for node in live.status.nodes if node.is_online]

    def unblock(guest: GuestResource) -> None:
        others = set(guest.listed_nodes) - {live.here} - live.status.off_nodes
        if guest.blocked_on and not has_copy_on(guest, others) and LiveCluster(live.host).is_quiet():
            say(f"{guest.name}: paused since its migration failed; clearing the failure, so the cluster restarts it")
            probes.refresh_after_migration(live.host, guest.name, online, runs_on=live.here, timeout=CLEANUP_TIMEOUT_S)

    repair_each((guest for guest in paused if consent.may_act(live.document, live.status, guest.name)), unblock)
    # The failure of a migration that is still under way starts no run.
    return not paused


def is_paused_for_migration(guest: GuestResource) -> bool:
    """Tell whether a guest of this node was paused for a hand-over."""
    state = qemu_process.read_status(guest.host, guest.identity) if guest.identity.name else None
    is_left_paused = state is not None and (state.state, state.reason) == ("paused", "migration")
    return is_left_paused or started_domains.is_paused_as_stale(guest.host, guest.name, state)
