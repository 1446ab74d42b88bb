"""Start a guest from its last backup, beside the guest itself, to see whether it can be started from it.

Nothing is restored: the guest reads from the repository, and what it writes is thrown away. It has a network of its
own. libvirt ends it with this process, and with that end the programs that show its disks.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.catalog import Catalog, is_whole
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.served_disks import served_disks
from kvmha.actions.backup_store.stored_disks import choose_backup
from kvmha.actions.backup_store.stored_pieces import read_files
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_data.guest_files import find_firmware_error
from kvmha.actions.sandbox.copy_group import BOOT_LIMIT, PROOF, CopyGroup, GuestCopy, name_copy, plan_copy, room_error
from kvmha.actions.sandbox.copy_watch import ProofInterruptedError, ProofWatch
from kvmha.features.backup import node_work
from kvmha.host import CommandError, Host
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import FAILED, UNKNOWN, ProofRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.tools.restic import Restic, StoredFile


class _UnusableBackupError(Exception):
    """No guest can be started from a backup; the message is the reason."""


def prove_guest(
    host: Host, guest: str, probe: str = "", *, is_by_timer: bool = False, is_dry_run: bool = False
) -> ProofRecord:
    """Start a guest from its last backup on this node, and have the cluster keep what came of it.

    ``probe`` is how its service is asked; by default as the cluster's description says. A dry run's result is failed,
    or else unknown. Raises UserError; ProofInterruptedError if the cluster needs the node for something else;
    CommandError.
    """
    remedy = "the test copy is deleted"
    with operate(host, "backup prove", remedy=remedy, is_dry_run=is_dry_run, is_background=is_by_timer) as operation:
        operation.name_guests(guest)
        settings = cluster_records.read_known(host).settings
        proceed = functools.partial(operation.proceed, by_transaction=True)
        with node_work.only_work(host, guest):
            proof = prove_backup(host, settings, guest, probe or settings.probes.get(guest, ""), proceed)
        if proceed():
            cluster_records.record_proof(host, guest, proof)
        operation.end(int(not proof.has_passed))
        return proof


def prove_backup(
    host: Host,
    settings: BackupSettings,
    guest: str,
    probe: str = "",
    proceed: Callable[[], bool] = lambda: True,
    *,
    limit_s: float = BOOT_LIMIT,
) -> ProofRecord:
    """Start a guest from its last backup if ``proceed`` says so; return what came of it. Raises as ``prove_guest``."""
    with ProofWatch(host, guest, name_copy(guest, PROOF)) as watch:
        restic = open_repository(host, settings)
        backup = choose_backup(Catalog(host, restic, guest), guest)
        proof = record = ProofRecord(at=host.wall_clock(), id=backup.id, state=UNKNOWN)
        try:
            stored, copy = _prepare(host, restic, backup, probe)
            if proceed():
                watch.check()
                with CopyGroup(host, [copy], watch.check) as group:
                    disks = served_disks(
                        host, restic, backup, stored, copy.sockets, owner=group.owner, has_labels=group.has_labels
                    )
                    group.keep(disks)
                    proof = dict(group.boot(limit_s))[copy.guest]
        except _UnusableBackupError as error:
            proof = record.replace(state=FAILED, said=str(error))
        except CommandError:
            # It may have been ended meanwhile.
            watch.check()
            raise
        if not proof.has_passed:
            watch.check()
        return proof.replace(at=record.at)


def _prepare(host: Host, restic: Restic, backup: Backup, probe: str) -> tuple[Mapping[str, StoredFile], GuestCopy]:
    """Return a backup's list of files, and the copy to start; change nothing.

    Raises _UnusableBackupError, ProofInterruptedError, CommandError.
    """
    stored = restic.list_files(backup.id)
    if not is_whole(backup, stored):
        raise _UnusableBackupError("the backup lacks a part of the guest's disks")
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
