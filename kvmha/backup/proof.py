"""Start a guest from its last backup, beside the guest itself, to see whether it can be started from it.

Nothing is restored: the guest reads from the repository, and what it writes is thrown away. It has a network of its
own. libvirt ends it with this process, and with that end the programs that show its disks.
"""

from __future__ import annotations

from kvmha.backup import node_work
from kvmha.copies.copy_group import BOOT_LIMIT, PROOF, CopyGroup, name_copy, plan_copy, room_error
from kvmha.copies.copy_watch import ProofInterruptedError, ProofWatch, node_obstacle
from kvmha.gather import cluster_source
from kvmha.guest_data.guest_files import find_firmware_error
from kvmha.host import CommandError
from kvmha.policy.backup_records import FAILED, UNKNOWN, ProofRecord
from kvmha.repositories import cluster_records
from kvmha.repositories.catalog import Catalog, is_whole
from kvmha.repositories.repository import open_repository
from kvmha.repositories.served_disks import served_disks
from kvmha.repositories.stored_disks import choose_backup
from kvmha.repositories.stored_pieces import read_files

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.copies.copy_group import GuestCopy
    from kvmha.copies.copy_watch import CopyWatch
    from kvmha.host import Host
    from kvmha.policy.backup_plan import BackupSettings
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic, StoredFile


class _UnusableBackupError(Exception):
    """No guest can be started from a backup; the message is the reason."""


def prove_guest(host: Host, guest: str, probe: str = "") -> ProofRecord:
    """Start a guest from its last backup on this node, and have the cluster keep what came of it.

    ``probe`` is how its service is asked; by default as the cluster's description says.
    Raises UserError; ProofInterruptedError if the cluster needs the node for something else; CommandError.
    """
    settings = cluster_records.read_known(host).settings
    with node_work.only_work(host, guest):
        proof = prove_backup(host, settings, guest, probe or settings.probes.get(guest, ""))
    cluster_records.record_proof(host, guest, proof)
    return proof


def check_proof(host: Host, guest: str) -> ProofRecord:
    """Return the result of a dry run of ``prove_guest``: failed, or else unknown. Raises as ``prove_guest``."""
    settings = cluster_records.read_known(host).settings
    with node_work.only_work(host, guest):
        obstacle = node_obstacle(host, cluster_source.gather_live_snapshot(host))
        if obstacle:
            raise ProofInterruptedError(guest, obstacle)
        restic = open_repository(host, settings)
        backup = choose_backup(Catalog(host, restic, guest), guest)
        record = ProofRecord(at=host.wall_clock(), id=backup.id, state=UNKNOWN)
        try:
            _prepare(host, restic, backup, "")
        except _UnusableBackupError as error:
            return record.replace(state=FAILED, said=str(error))
    return record


def prove_backup(
    host: Host, settings: BackupSettings, guest: str, probe: str = "", *, limit_s: float = BOOT_LIMIT
) -> ProofRecord:
    """Start a guest from its last backup, and return what came of it. Raises as ``prove_guest``."""
    with ProofWatch(host, guest, name_copy(guest, PROOF)) as watch:
        restic = open_repository(host, settings)
        backup = choose_backup(Catalog(host, restic, guest), guest)
        try:
            proof = _prove(host, restic, backup, watch, probe, limit_s)
        except CommandError:
            # It may have been ended meanwhile.
            watch.check()
            raise
        if not proof.has_passed:
            watch.check()
        return proof


def _prove(host: Host, restic: Restic, backup: Backup, watch: CopyWatch, probe: str, limit_s: float) -> ProofRecord:
    begun_at = host.wall_clock()
    try:
        stored, copy = _prepare(host, restic, backup, probe)
    except _UnusableBackupError as error:
        return ProofRecord(at=begun_at, id=backup.id, state=FAILED, said=str(error))
    watch.check()
    with CopyGroup(host, [copy], watch.check) as group:
        group.keep(
            served_disks(host, restic, backup, stored, copy.sockets, owner=group.owner, has_labels=group.has_labels)
        )
        return dict(group.boot(limit_s))[copy.guest].replace(at=begun_at)


def _prepare(host: Host, restic: Restic, backup: Backup, probe: str) -> tuple[Mapping[str, StoredFile], GuestCopy]:
    """Return a backup's list of files, and the copy to start; change nothing.

    Raises _UnusableBackupError, ProofInterruptedError, CommandError.
    """
    stored = restic.list_files(backup.id)
    if not is_whole(backup, stored):
        raise _UnusableBackupError("it lacks a part of its disks")
    files = read_files(restic, backup)
    if problem := find_firmware_error(files):
        raise _UnusableBackupError(problem)
    try:
        # Where the agent froze the file systems for the backup, it can answer here too.
        copy = plan_copy(
            backup.guest, PROOF, backup, files.get("domain.xml", b"").decode(), files, probe, has_agent=backup.is_frozen
        )
    except ValueError as error:
        raise _UnusableBackupError(f"its definition cannot be used: {error}") from None
    check_room(host, backup.guest, copy.memory_kib)
    return stored, copy


def check_room(host: Host, guest: str, memory_kib: int) -> None:
    """Raise ProofInterruptedError if the node lacks memory, or room for what the guest writes."""
    reason = room_error(host, guest, [memory_kib])
    if reason:
        raise ProofInterruptedError(guest, reason)
