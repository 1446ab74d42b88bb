"""Have a guest run on whose shutdown was ordered by a command that has died before the cluster was told to stop it."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.migration.context import GuestResource, MigrationContext
from kvmha.features.reconcile.dead_moves import is_claimed
from kvmha.tools.libvirt import CALL_LIMIT
from kvmha.tools.libvirt.kept_shutdown import KeptShutdown
from kvmha.tools.qemu import qemu_process


def call_off_dead_shutdowns(context: MigrationContext, say: Callable[[str], None]) -> bool:
    """End those of this node's guests; tell whether there were none at all. Raises CommandError, UserError."""
    host = context.host
    marked = [guest for guest in context.guests_on(context.here) if _is_marked(guest)]
    for guest in marked:
        if is_claimed(context, guest.name):
            continue
        seen = context.refresh_status().resource(guest.name)
        # A migration may have left a second copy.
        if seen is not None and seen.nodes == (context.here,) and LiveCluster(host).is_at_rest():
            KeptShutdown(host, guest.param("hypervisor"), lambda: CALL_LIMIT).call_off_shutdown(guest.identity)
            say(f"{guest.name}: runs on, as the command that was shutting it down has died")
    return not marked


def _is_marked(guest: GuestResource) -> bool:
    return bool(qemu_process.parse_shutdown_mark(qemu_process.read_status_xml(guest.host, guest.identity)))
