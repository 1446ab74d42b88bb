"""Compare the disks of a replica with its backup, and mend them. The caller holds the replica.

Invariant: a difference is recorded before it is mended, so nothing starts from the disks in between. The disks of a
guest that may have run here are its newest data, and are never compared.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping

from kvmha import alert
from kvmha.actions.backup_store import catalog, disk_comparison, stored_disks
from kvmha.actions.backup_store.repository import open_repository
from kvmha.alert import open_alerts
from kvmha.errors import UserError
from kvmha.features.site.disk_writes import read_peer_stamp
from kvmha.features.site.pull_disks import FAILURES, DiskUpdate
from kvmha.features.site.standby import Standby, log
from kvmha.nodes.access import NodeAccess
from kvmha.policy.backups import disk_stamps
from kvmha.policy.backups.disk_stamps import DOUBT, SAME, UNSEEN, WRITTEN
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site import Replica
from kvmha.policy.sites.site_switch import UNDONE
from kvmha.problem import Problem
from kvmha.remedy import about, advise, without_subject
from kvmha.tools.restic import QUERY_LIMIT, RepositoryLockedError, Restic

ALERT = "site-replica-damaged"

REPOSITORY_TIMEOUT_S = 30.0
"""For how long a guest that is down waits for the repository, if its disks show no write."""


def record_disks(standby: Standby, replica: Replica) -> Replica:
    """Record that the disks, to which nothing writes now, hold the backup that the record names."""
    return standby.update(replica.guest, marks=standby.read_stamps(replica), damage="")


def check(standby: Standby, replica: Replica) -> Replica:
    """Compare and mend a replica if something speaks against its disks. Raises UserError, CommandError."""
    return _compare_unless(standby, replica, (SAME, UNSEEN))


def verify(standby: Standby, replica: Replica) -> Replica:
    """Compare and mend a replica unless its disks prove that they are unchanged: before a switch stops the guest."""
    replica = _compare_unless(standby, replica, (SAME,))
    return compare_due(standby, replica) if _is_overdue(standby, replica) else replica


def verify_after_loss(standby: Standby, replica: Replica) -> Replica:
    """Compare and mend a replica whose guest is down. Raises UserError only for written disks that are not mended.

    Disks without a write are read only as far as their comparison is overdue. Of a device whose count of writes is
    gone with a node or its boot, samples are read too: all of it would take hours, for the minutes since a pull.
    """
    if not _is_comparable(replica) or standby.is_guest(replica):
        return replica
    replica, verdict = _judge_with_peers(standby, replica)
    is_overdue = _is_overdue(standby, replica)
    if verdict in (SAME, UNSEEN) and not is_overdue:
        return replica
    try:
        # Without a lock, which a prune would refuse.
        own = open_repository(standby.host, standby.backup, is_read_only=True)
        backup = find_backup(own, replica, timeout=QUERY_LIMIT if verdict == WRITTEN else REPOSITORY_TIMEOUT_S)
        is_file = any(stamp.identity for stamp in standby.read_stamps(replica).values())
        if verdict == WRITTEN or (verdict == DOUBT and is_file):
            return _compare_all(standby, own, replica, backup)
        if is_overdue:
            standby.report(f"{replica.guest}: the comparison of its site replica is overdue, and is made first")
            replica = _compare_part(standby, own, replica, backup)
        return _compare_samples(standby, own, replica, backup) if verdict == DOUBT else replica
    except FAILURES as error:
        reason = without_subject(replica.guest, error)
    if verdict == WRITTEN or standby.find(replica.guest).damage:
        raise UserError(
            about(
                replica.guest,
                f"its site replica has been written to, and cannot be repaired: {reason} (make "
                f"{standby.backup.repository} readable, and repeat the command)",
            )
        )
    standby.report(f"{replica.guest}: its site replica shows no write, but cannot be compared: {reason}")
    return replica


def _judge_with_peers(standby: Standby, replica: Replica) -> tuple[Replica, str]:
    """Return the record, and the verdict on its disks. On DRBD the node of the last pull has counted all writes."""
    verdict = standby.judge_disks(replica)
    if verdict != DOUBT or not any(stamp.counter for stamp in replica.marks.values()):
        return replica, verdict
    host = standby.host
    here, online = standby.list_nodes()
    disks = standby.describe_disks(replica.disks)
    # First, so that a write meanwhile shows afterwards.
    own_stamps = standby.read_stamps(replica)
    for peer in (NodeAccess(host, here).host_of(node) for node in online if node != here):
        stamps = {target: read_peer_stamp(host, peer, disk) for target, disk in disks.items()}
        verdict = disk_stamps.judge_stamps(replica.marks, stamps, replica.disks)
        if verdict != DOUBT:
            return standby.update(replica.guest, marks=own_stamps) if verdict == UNSEEN else replica, verdict
    return replica, DOUBT


def compare_due(standby: Standby, replica: Replica) -> Replica:
    """Check a replica, and compare the day's part of it. Raises UserError, CommandError."""
    now = standby.host.wall_clock()
    replica = check(standby, replica)
    is_due = disk_stamps.is_part_due(replica.part_compared_at, now)
    if not _is_comparable(replica) or not is_due or standby.is_guest(replica):
        return replica
    own = open_repository(standby.host, standby.backup)
    # The part of a day on which the repository is pruned waits for the next pull.
    with contextlib.suppress(RepositoryLockedError):
        return _compare_part(standby, own, replica, find_backup(own, replica))
    return standby.find(replica.guest)


def _compare_part(standby: Standby, own: Restic, replica: Replica, backup: Backup) -> Replica:
    """Compare the pieces whose turn has come since the last part."""
    now = standby.host.wall_clock()
    last_at = replica.part_compared_at
    pieces = {target: disk_stamps.choose_pieces(size, last_at, now) for target, size in backup.disks.items()}
    if target := _find_different(standby, own, replica, backup, pieces):
        return _mend(standby, own, replica, backup, target)
    compared_at = disk_stamps.advance_compared(replica.compared_at, last_at, now)
    return standby.update(replica.guest, compared_at=compared_at, part_compared_at=now)


def _compare_samples(standby: Standby, own: Restic, replica: Replica, backup: Backup) -> Replica:
    standby.report(f"{replica.guest}: comparing samples of its site replica, as no node has counted its latest writes")
    files = own.list_files(backup.id)
    pieces = {target: disk_stamps.choose_samples(catalog.find_pieces(files, target)) for target in backup.disks}
    target = _find_different(standby, own, replica, backup, pieces)
    return _mend(standby, own, replica, backup, target) if target else replica


def _find_different(
    standby: Standby, own: Restic, replica: Replica, backup: Backup, pieces: Mapping[str, Collection[int]]
) -> str:
    """Return the first target whose disk differs from the backup in these pieces; nothing if none does."""
    host = standby.host
    for target in sorted(replica.disks.keys() & backup.disks.keys()):
        disk = standby.open_disk(replica.disks[target])
        if not disk_comparison.is_same_disk(host, own, backup, target, disk, pieces=pieces[target], say=standby.report):
            return target
    return ""


def _is_overdue(standby: Standby, replica: Replica) -> bool:
    return disk_stamps.is_overdue(replica.compared_at, standby.host.wall_clock())


def _is_comparable(replica: Replica) -> bool:
    has_not_run = replica.stage in ("", UNDONE)
    return has_not_run and bool(replica.backup) and not replica.next_backup


def _compare_unless(standby: Standby, replica: Replica, trusted: tuple[str, ...]) -> Replica:
    if not _is_comparable(replica) or standby.judge_disks(replica) in trusted or standby.is_guest(replica):
        return replica
    own = open_repository(standby.host, standby.backup)
    return _compare_all(standby, own, replica, find_backup(own, replica))


def find_backup(own: Restic, replica: Replica, *, timeout: float = QUERY_LIMIT) -> Backup:
    """Return the backup that a replica's record names. Raises UserError, CommandError."""
    for backup in catalog.find_backups(own, timeout=timeout):
        if backup.id == replica.backup:
            made_as = backup.made_as if backup.guest == replica.guest else backup.made_as or backup.guest
            return backup.replace(guest=replica.guest, made_as=made_as)
    raise UserError(
        about(replica.guest, f"its backup {replica.backup} was removed"), "run " + advise("kvmha site pull")
    )


def _compare_all(standby: Standby, own: Restic, replica: Replica, backup: Backup) -> Replica:
    host = standby.host
    guest = replica.guest
    now = standby.host.wall_clock()
    disks = {target: standby.open_disk(disk) for target, disk in replica.disks.items() if target in backup.disks}
    # First, so that a write during the comparison shows afterwards.
    stamps = standby.read_stamps(replica)
    standby.report(f"{guest}: comparing its site replica with backup {backup.id}")
    for target, disk in sorted(disks.items()):
        if not disk_comparison.is_same_disk(host, own, backup, target, disk, say=standby.report):
            return _mend(standby, own, replica, backup, target)
    return standby.update(guest, marks=stamps, damage="", compared_at=now, part_compared_at=now)


def _mend(standby: Standby, own: Restic, replica: Replica, backup: Backup, target: str) -> Replica:
    """Tell people that a disk differs, and make all disks those of the backup."""
    host = standby.host
    guest = replica.guest
    now = standby.host.wall_clock()
    if not replica.damage:
        damage = f"{target} differs from backup {backup.id}"
        remedy = f"find out what writes to {replica.disks[target].name}, and check its storage"
        message = f"its site replica at {standby.name} is damaged, and is being repaired: {damage}"
        problem = Problem(code=ALERT, subject=guest, said=message, remedy=remedy)
        standby.report(str(problem))
        alert.tell(host, problem)
        replica = standby.update(guest, damage=damage)
        open_alerts.keep(host, "standby", problem)
    disks = {each: standby.open_disk(disk) for each, disk in replica.disks.items() if each in backup.disks}
    if any(disk_comparison.query_size(host, disk) < backup.disks[each] for each, disk in disks.items()):
        # Another image lies in its place. Without a backup before, an update makes new disks.
        update = DiskUpdate(standby, own, standby.update(guest, backup=""), None, backup)
        update.prepare()
        replica = update.finish()
    else:
        for each, disk in sorted(disks.items()):
            stored_disks.restore_disk(host, own, backup, each, disk, say=standby.report)
    standby.report(f"{guest}: its site replica is repaired")
    log(guest, "its site replica is repaired")
    stamps = standby.read_stamps(replica)
    return standby.update(guest, marks=stamps, damage="", mended_at=now, compared_at=now, part_compared_at=now)
