"""The one start at which a guest boots from a drive, as ``kvmha guest cdrom --boot-once`` has asked in its definition.

Invariant: the request is taken out of the cluster's definition before it is carried out, so no later start repeats it.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.domain import boot_order
from kvmha.tools.libvirt.device_changes import DeviceChanges
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

SHARE = 1 / 8
"""Share of the action's time for one command."""


def carry_out(agent: VirtualDomain, guest: GuestIdentity, drive: str) -> None:
    """Have a guest that was started paused boot from a drive. After an error it boots as it always does."""
    # Only now, as libvirt's binding has made the libraries of this node known.
    from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions

    host = agent.host
    try:
        stored = guest_definitions.query(host, timeout=agent.time_left() * SHARE).get(guest.name)
        if stored is None or boot_order.read_boot_once(stored.xml) != drive:
            return
        # No new revision: kvmha guest undo would ask for it again.
        changed = stored.replace(xml=boot_order.with_boot_once(stored.xml, ""))
        cib_definitions.replace(host, guest.name, stored, changed, timeout=agent.time_left() * SHARE)
        DeviceChanges(host, agent.param("hypervisor"), lambda: agent.time_left() * SHARE).boot_once(guest, drive)
    except (CommandError, DefinitionsError, OSError) as error:
        agent.report.log(f"{guest.label}: does not boot from {drive}: {error}", warning=True)
    else:
        agent.report.log(f"{guest.label}: boots from {drive}, this once")
