"""Have a guest run on whose shutdown was ordered by a command that has died before the cluster was told to stop it."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame import claims
from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.tools.libvirt import CALL_LIMIT
from kvmha.tools.libvirt.kept_shutdown import KeptShutdown
from kvmha.tools.qemu import qemu_process


@on.change_of(on.domains)
def call_off_dead_shutdowns(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """End those of this node's guests; tell whether there were none at all. Raises CommandError, UserError."""
    host = live.host
    marked = [guest for guest in list_guests_on(live, live.here) if _is_marked(guest)]
    for guest in marked:
        if claims.is_guest_claimed(live.access, guest.name):
            continue
        # A migration may have left a second copy.
        if live.refresh_status().nodes_of(guest.name) == (live.here,) and LiveCluster(host).is_at_rest():
            KeptShutdown(host, guest.param("hypervisor"), lambda: CALL_LIMIT).call_off_shutdown(guest.identity)
            say(f"{guest.name}: runs on, as the command that was shutting it down has died")
    return not marked


def _is_marked(guest: GuestResource) -> bool:
    return bool(qemu_process.parse_shutdown_mark(qemu_process.read_status_xml(guest.host, guest.identity)))
