"""Jobs of libvirt for a guest that block its migration: a backup, a dump, a snapshot, a copy of a disk.

libvirt does not migrate a guest that has one: it waits for half a minute, and then refuses. The cluster would then
restart the guest.
"""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.tools.libvirt import BACKUP, LibvirtError, MigrationBlockers
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.libvirt import LocalLibvirt

ABORT_LIMIT = 10.0
"""Seconds for an aborted backup to end."""

SHARE = 1 / 3
"""Share of the action's time in which a job may end by itself."""

INTERVAL = 0.5


def clear_jobs(agent: VirtualDomain, guest: GuestIdentity, target: str, libvirt: LocalLibvirt) -> None:
    """Abort a guest's backup, or wait for another job to end, so that it can migrate. Raises OcfError if it cannot."""
    deadline = agent.host.now() + agent.time_left() * SHARE
    is_logged = False
    may_abort = agent.param("backup_on_move") != "refuse"
    may_have_move = bool(agent.param("definition"))
    while True:
        hindrances = _query_jobs(agent, guest, libvirt)
        job = f"a {hindrances.job}" if hindrances.job else f"a block job of {', '.join(hindrances.busy_disks)}"
        if not hindrances.job and not hindrances.busy_disks:
            return
        if hindrances.copied_disks and may_have_move:
            from kvmha.resources.virtual_domain.disks import disk_move

            may_have_move = False
            error = disk_move.end_moves(agent, guest)
            agent.report.log(
                f"{guest.name}: ending kvmha's copies of disks for the migration to {target}: {error or 'done'}"
            )
            continue
        is_in_time = agent.host.now() < deadline
        if hindrances.job == BACKUP and may_abort and is_in_time and _abort_backup(agent, guest, libvirt):
            agent.report.log(f"{guest.name}: backup aborted for the migration to {target}", warning=True)
            continue
        # A copy goes on until somebody ends it, and a save ends the guest.
        if hindrances.job in (BACKUP, "save") or hindrances.copied_disks or not is_in_time:
            hint = " (backup_on_move=refuse)" if hindrances.job == BACKUP and not may_abort else ""
            raise OcfError(codes.ERR_GENERIC, f"{guest.name}: cannot migrate to {target}: {job} is under way{hint}")
        if not is_logged:
            agent.report.log(f"{guest.name}: waiting for {job} to end before the migration to {target}")
            is_logged = True
        agent.host.sleep(INTERVAL)


def monitor_backup(agent: VirtualDomain, guest: GuestIdentity) -> int | None:
    """Abort the backup of a guest that an I/O error paused, and resume it; return the exit code, None without a backup.

    QEMU keeps what the guest overwrites in the backup's scratch file. Where that is full the guest stands still, and
    its own disk may be well.
    """
    operation = qemu_process.read_operation(agent.host, guest)
    if operation is None or operation[1] != BACKUP:
        return None
    paused = f"{guest.label} was paused by an I/O error"
    if agent.env.is_probe:
        return agent.degraded(f"{paused} during its backup, which the next monitor ends")
    if not _abort_backup(agent, guest, agent.libvirt()):
        return None
    return agent.degraded(f"{paused}, and was resumed without its backup")


def _query_jobs(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> MigrationBlockers:
    try:
        return libvirt.migration_blockers(guest)
    except LibvirtError as error:
        # The migration itself will show.
        agent.report.log(f"{guest.name}: cannot read its jobs: {error}", warning=True)
        return MigrationBlockers()


def _abort_backup(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> bool:
    """Abort a backup, and resume the guest if an I/O error has paused it; tell whether the backup is gone."""
    deadline = agent.host.now() + min(ABORT_LIMIT, agent.time_left() * SHARE)
    refusal = ""
    try:
        try:
            libvirt.abort_job(guest)
        except LibvirtError as error:
            # It may have ended by itself.
            refusal = str(error)
        while libvirt.job(guest) == BACKUP:
            if refusal or agent.host.now() >= deadline:
                raise LibvirtError(refusal or "has not ended it yet")
            agent.host.sleep(INTERVAL)
        libvirt.resume_after_io_error(guest)
    except LibvirtError as error:
        agent.report.log(f"{guest.name}: cannot abort its backup: {error}", warning=True)
        return False
    return True
