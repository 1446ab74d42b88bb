"""End the move of a disk (kvmha disk move) that is in a migration's way, or whose command has left the guest paused."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.tools.libvirt import import_binding
from kvmha.tools.libvirt.disk_changes import SWITCH_URI, DiskChanges
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

PATIENCE_S = 15.0
"""How long libvirt has noted nothing new of a paused guest before its command is taken for dead."""

SHARE = 1 / 8
"""Share of the action's time for one command."""


def monitor_paused(agent: VirtualDomain, guest: GuestIdentity) -> int | None:
    """Return the exit code for a guest that is paused for the switch to a disk's copy; None for any other."""
    if SWITCH_URI not in qemu_process.read_status_xml(agent.host, guest):
        return None
    paused = f"{guest.label} is paused for the move of a disk"
    try:
        paused_s = agent.host.wall_clock() - agent.host.changed_at(f"{qemu_process.STATUS_FOLDER}/{guest.name}.xml")
    except OSError:
        paused_s = 0.0
    if agent.env.is_probe or 0 <= paused_s < PATIENCE_S:
        return agent.degraded(paused)
    error = end_moves(agent, guest)
    resumed = f"{guest.label} was resumed after an interrupted move of a disk (see kvmha disk list)"
    return agent.degraded(f"{paused}, and cannot be resumed: {error}" if error else resumed)


def end_moves(agent: VirtualDomain, guest: GuestIdentity) -> str:
    """Have the guest run on the disks of its definition, without kvmha's copies; return why it does not, or nothing."""
    libvirt = DiskChanges(agent.host, agent.param("hypervisor"), agent.time_left)
    name = agent.env.instance
    try:
        import_binding()
        # Only now, as libvirt's binding has made the libraries of this node known.
        from kvmha.storage import disk_switch

        disk_switch.end_moves(agent.host, libvirt, guest, name, node=agent.env.node, timeout=agent.time_left() * SHARE)
    except (CommandError, DefinitionsError, UserError) as error:
        return str(error)
    return ""
