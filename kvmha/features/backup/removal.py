"""Remove backups from a repository: those that are not to be kept, or those that a person names.

Invariant: the backup that takes the place of a removed one counts, and has all its pieces. Each removal is logged.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.catalog import Catalog, is_finished
from kvmha.cluster.state import site_state, steady_clock
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, Host, system_log
from kvmha.policy.backups import retention
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import is_past
from kvmha.policy.backups.renamed_backups import split_by_guest
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site import describe_pulled
from kvmha.policy.values.units import DAY_S, HOUR_S
from kvmha.tools.pacemaker import CIB_FILE, cib
from kvmha.tools.pacemaker.cib import site_records
from kvmha.tools.restic import NotRemovedError, Restic, format_time

DOUBT_S = 3 * DAY_S
"""After a jump of the clock, new backups replace no old ones for so long at least."""

LONGEST_S = {"hourly": HOUR_S, "daily": DAY_S, "weekly": 7 * DAY_S, "monthly": 31 * DAY_S, "yearly": 366 * DAY_S}


def choose_old(host: Host, catalog: Catalog, settings: BackupSettings, guest: str) -> tuple[Backup, ...]:
    """Return the backups of a guest that are not to be kept, and what failed runs have left. Raises ResticError."""
    now = steady_clock.read_earliest(host, max(settings.keep_within_s, DOUBT_S))
    counted = [each for each in catalog.of_guest(guest) if is_past(max(each.at, each.pulled_at), now)]
    extended = _list_cut_periods(host, settings.keep_of_guest(guest))
    broken: list[Backup] = []
    while True:
        outdated = retention.choose_outdated(counted, settings, now=now, local_time=time.localtime, extended=extended)
        pairs = (pair for line in split_by_guest(counted) for pair in zip(line, line[1:]))
        heirs = [new for old, new in pairs if old in outdated and new not in outdated]
        lacking = [heir for heir in heirs if not catalog.has_all_pieces(heir)]
        if not lacking:
            break
        counted = [each for each in counted if each not in lacking]
        broken = broken + lacking
    if not counted:
        return ()
    # A later one may be about to be confirmed.
    earlier = catalog.backups[: catalog.backups.index(counted[-1])]
    failed = [each for each in earlier if each.guest == guest and (not is_finished(each) or each in broken)]
    return tuple(each for each in earlier if each in outdated or each in failed)


def _list_cut_periods(host: Host, keep: Mapping[str, int]) -> list[str]:
    """Return the kinds of period of which a jump of the clock may have ended one early, while that is still kept."""
    earliest = {period: steady_clock.read_earliest(host, count * LONGEST_S[period]) for period, count in keep.items()}
    now = host.wall_clock()
    return [period for period, at in earliest.items() if now - at >= min(LONGEST_S[period], DAY_S)]


def read_pulled(host: Host, *, has_cluster: bool) -> Mapping[str, Sequence[str]]:
    """Return by guest the ids of the backups that this site's replicas need now. Raises UserError, CommandError.

    Without ``has_cluster`` the command has named its repository, which may still be that of this host's cluster.
    """
    if has_cluster:
        return cluster_records.read_known(host).pulled
    return {**describe_pulled(site_state.read_machine_state(host))[0], **_read_pulled_of_node(host)}


def _read_pulled_of_node(host: Host) -> Mapping[str, Sequence[str]]:
    """Return the same of the cluster that this host is a node of, whether that runs or not."""
    if not host.exists(CIB_FILE):
        return {}
    try:
        text = LiveCluster(host, timeout=cluster_records.CLUSTER_TIMEOUT_S).text
    except CommandError:
        text = ""
    try:
        return describe_pulled(site_records.read(cib.parse(text or host.read(CIB_FILE))))[0]
    except OSError as error:
        raise cannot_read(CIB_FILE, error) from None
    except ValueError as error:
        raise UserError(f"cannot tell which backups the site replicas need: {error}") from None


def choose_all_old(
    host: Host, catalog: Catalog, settings: BackupSettings, guests: Sequence[str], pulled: Mapping[str, Sequence[str]]
) -> tuple[Backup, ...]:
    """Return the old backups of these guests, and of the pulled ones, except for those that site replicas need.

    Call ``read_pulled`` after the catalog is read: a backup that replaces a replica's is then the newest, or named.
    """
    needed = {name for names in pulled.values() for name in names}
    held_at = {each.guest: each.at for each in catalog.backups if each.id in needed}
    # Only its home's backups have a guest's own definition and fields, and the home's description.
    of_home = (each for each in catalog.backups if pulled.get(each.guest) and each.pulled_at and not each.is_aside)
    needed.update({each.guest: each.id for each in of_home}.values())
    old = (each for guest in sorted({*guests, *pulled}) for each in choose_old(host, catalog, settings, guest))
    # A copy is placed by its own date until it is confirmed.
    return tuple(
        each
        for each in old
        if each.id not in needed and (is_finished(each) or each.at < held_at.get(each.guest, float("inf")))
    )


def remove_backups(restic: Restic, backups: Sequence[Backup], why: str, notes: Sequence[str] = ()) -> None:
    """Remove backups with their notes, and some more notes; their data stay until a prune. Raises ResticError."""
    snapshots = [*(backup.id for backup in backups), *(mark for backup in backups for mark in backup.marks), *notes]
    try:
        if snapshots:
            restic.forget(*snapshots)
    except NotRemovedError as error:
        _log_removed(restic, [backup for backup in backups if backup.id not in error.left], why)
        raise
    _log_removed(restic, backups, why)


def _log_removed(restic: Restic, backups: Sequence[Backup], why: str) -> None:
    for backup in backups:
        reason = why if is_finished(backup) else "it was not finished"
        made_at = format_time(backup.at).partition(".")[0]
        text = f"{backup.guest}: removed backup {backup.id} of {made_at} UTC from {restic.repository}: {reason}"
        system_log.write("kvmha", text, fields={"EVENT": "backup", "GUEST": backup.guest})


def remove_old(restic: Restic, catalog: Catalog, old: Sequence[Backup]) -> None:
    """Remove what ``choose_all_old`` has chosen, and all data that no backup needs. Raises ResticError.

    restic locks the repository for both, also against backups of other nodes.
    """
    remove_backups(restic, old, "backup.keep does not keep it", catalog.stray_notes)
    restic.prune()
