"""Know a guest that shuts down, or is paused, for its last backup at a site: its silence is no failure."""

from __future__ import annotations

from kvmha.ocf import state_file
from kvmha.policy.guests.guest_state import LAST_BACKUP_LOCK, SHUT_DOWN_FILE
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain


def is_under_way(agent: VirtualDomain) -> bool:
    """Tell whether a living command makes the guest's last backup."""
    path = state_file.path(LAST_BACKUP_LOCK, agent.env.instance)
    if not agent.host.exists(path):
        return False
    try:
        lock = agent.host.lock(path, timeout=0.0)
    except OSError:
        return False
    agent.host.unlock(lock)
    return lock is None


def resume_for_migration(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Have a guest boot that is paused after that shutdown: on another node nobody would know why it is paused."""
    pid = state_file.read(agent.host, SHUT_DOWN_FILE, agent.env.instance).get("pid")
    state = qemu_process.read_status(agent.host, guest) if pid else None
    if state is not None and (state.state, state.reason, str(state.pid)) == ("paused", "user", pid):
        try:
            agent.libvirt().resume(guest)
        except LibvirtError as error:
            agent.report.log(f"{guest.name}: stays paused after its shutdown: {error}", warning=True)
