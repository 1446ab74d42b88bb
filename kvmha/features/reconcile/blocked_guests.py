"""Resume a guest that an I/O error has paused, and that has no monitor because a failed migration has blocked it.

Invariant: only a guest that was never handed over is resumed, and only while its target says that it has no copy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.turns import repair_each
from kvmha.ocf import state_file
from kvmha.policy.guests import guest_state
from kvmha.storage import full_storage
from kvmha.storage.disks import find_written_disks
from kvmha.tools.pacemaker import consent
from kvmha.tools.qemu import qemu_process

STORAGE_LIMIT_S = 6.0


@on.change_of(on.domains)
def resume_blocked_guests(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Resume those of this node that may have room; tell whether none is paused so. Raises UserError."""
    pids = {guest: pid for guest in list_guests_on(live, live.here) if (pid := _find_paused_process(guest))}

    def resume(guest: GuestResource) -> None:
        pid = pids[guest]
        status = live.status.resource(guest.name)
        has_stayed = state_file.read(live.host, guest_state.STAYED_FILE, guest.name).get("pid") == str(pid)
        if has_stayed and status is not None and status.is_blocked and _may_go_on(guest, live.here):
            # QEMU repeats the request, and pauses again if that fails.
            guest.libvirt(live.here).resume_after_io_error(guest.identity)
            say(f"{guest.name}: resumed after an I/O error")

    repair_each((guest for guest in pids if consent.may_act(live.document, live.status, guest.name)), resume)
    # One that has its monitor now may be blocked at any time, which starts no run.
    return not pids


def _find_paused_process(guest: GuestResource) -> int:
    state = qemu_process.read_status(guest.host, guest.identity) if guest.identity.name else None
    return state.pid if state is not None and (state.state, state.reason) == guest_state.IO_ERROR else 0


def _may_go_on(guest: GuestResource, here: str) -> bool:
    disks = find_written_disks(guest.host, qemu_process.read_status_xml(guest.host, guest.identity))
    if any(full_storage.find_lack_of_room(guest.host, disk, timeout=STORAGE_LIMIT_S) for disk in disks):
        return False
    is_left_alone = guest.param("on_ioerror") in (guest_state.RUNNING, guest_state.DEGRADED)
    if is_left_alone and not any(guest.libvirt(here).disk_errors(guest.identity).values()):
        return False
    return not has_copy_on(guest, (node for node in guest.listed_nodes if node != here))


def has_copy_on(guest: GuestResource, nodes: Iterable[str]) -> bool:
    """Tell whether one of these nodes has a process of a guest. Raises LibvirtError."""
    copies = (guest.libvirt(node).domain(guest.identity) for node in nodes)
    return any(copy is not None and copy.is_active for copy in copies)
