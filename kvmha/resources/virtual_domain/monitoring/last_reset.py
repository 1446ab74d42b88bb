"""Find the last moment at which a guest may have been reset.

Neither QEMU nor libvirt counts resets. libvirt writes its status file at each (qemuProcessHandleReset), but also at a
backup, and at anybody's question to the guest agent. A reset closes the agent's channel, and libvirt then ends its
connection to it. So nothing that is written while that connection lasts is a reset.
"""

from __future__ import annotations

import contextlib

from kvmha.ocf import state_file
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity

STATE_FILE = "VirtualDomain-agent-connection"
"""Written once for each ``connection``, with ``status_at``: the time of the status file when it was first seen."""


def read_time(host: Host, resource: str, guest: GuestIdentity, pid: int) -> float:
    """Return that moment by the wall clock."""
    connection = qemu_process.read_agent_connection(host, guest, pid)
    status_at = qemu_process.read_status_time(host, guest)
    if not connection:
        return status_at
    noted = state_file.read(host, STATE_FILE, resource)
    if noted.get("connection") == connection:
        return float(noted.get("status_at", status_at))
    with contextlib.suppress(OSError):
        state_file.write(host, STATE_FILE, resource, {"connection": connection, "status_at": repr(status_at)})
    return status_at
