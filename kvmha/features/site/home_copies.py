"""At the home: copy the backups that the standby makes of a guest, so that no guest is at one site only.

Invariant: only backups of the guest's present absence are copied, and only after what its disks here hold is kept.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kvmha.actions.backup_store import catalog, cluster_records, differences
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.command_frame.frame import Operation
from kvmha.features.site import pull
from kvmha.features.site.home_cluster import HomeCluster
from kvmha.features.site.pull_disks import FAILURES
from kvmha.features.site.pull_round import CURRENT, FAILED, LEFT, UPDATED, PullOutcome, PullResult
from kvmha.nodes.lock import HeldError
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.claims import READ
from kvmha.policy.sites import site_pull
from kvmha.policy.sites.site_messages import HomeGuest
from kvmha.policy.sites.site_switch import Taken, find_departure, is_over, is_same_time
from kvmha.remedy import about, advise, with_remedy, without_subject


def name_guest(guest: HomeGuest) -> Taken:
    """Return a guest as the standby would name it."""
    return Taken(guest=guest.guest, uuid=guest.uuid or guest.guest, turn=guest.absence.turn)


def list_away(cluster: HomeCluster, names: Sequence[str] = ()) -> list[HomeGuest]:
    """Return these guests, or all, as far as they are at the standby. Raises UserError, CommandError."""
    guests = (guest for guest in cluster.list_guests() if guest.guest in names or not names)
    return [guest for guest in guests if guest.absence.is_away and guest.is_held]


def describe_other_name(cluster: HomeCluster, guest: HomeGuest) -> str:
    """Return why the standby's backups of a guest cannot be used, if it was taken under an earlier name."""
    name = guest.absence.guest
    if not guest.absence.is_away or name in ("", guest.guest):
        return ""
    return with_remedy(
        about(guest.guest, f"is called {name} at {cluster.standby}, so its backups from there cannot be used here"),
        "run " + advise(f"kvmha guest rename {guest.guest} {name}") + " first",
    )


def find_newest(backups: Iterable[Backup], guest: HomeGuest, now: float) -> Backup | None:
    """Return the newest of the standby's backups that a guest has got since it left."""
    own = (each for each in backups if each.guest == guest.guest and guest.uuid in ("", site_pull.format_uuid(each)))
    since = [each for each in own if each.at >= find_departure(guest.absence) and not each.is_aside]
    return max(site_pull.list_counting(since, now), key=lambda backup: backup.at, default=None)


def list_made_there(cluster: HomeCluster, *, timeout: float = float("inf")) -> list[Backup]:
    """Return the backups that the standby has made itself. Raises UserError, CommandError."""
    other = pull.open_other(cluster.host, cluster.settings)
    other.deadline = cluster.host.now() + timeout
    return [backup for backup in differences.list_foreign(other).backups if not backup.pulled_at]


def is_given_up(backup: Backup, there: Iterable[Backup]) -> bool:
    """Tell whether the standby has set the original of a copy aside, as by a switch to an earlier point."""
    return bool(backup.pulled_at) and any(each.is_aside for each in differences.find_same(there, backup))


def copy_backups(cluster: HomeCluster, operation: Operation, guests: Sequence[HomeGuest]) -> Iterator[PullOutcome]:
    """Yield what comes of each guest; the failure of one stops no other."""
    is_real = operation.proceed(by_transaction=True)
    try:
        backups = list_made_there(cluster)
    except FAILURES as error:
        yield PullOutcome(guest=cluster.standby, result=FAILED, message=f"its backups are not copied: {error}")
        return
    for guest in guests:
        name = guest.guest
        try:
            with cluster.hold("site pull", name, READ, is_background=True):
                result, message = _copy(cluster, name_guest(guest), backups, is_real=is_real)
        except FAILURES as error:
            result = LEFT if isinstance(error, HeldError) else FAILED
            message = str(error)
        yield PullOutcome(guest=name, result=result, message=without_subject(name, message))


def _copy(cluster: HomeCluster, taken: Taken, there: Sequence[Backup], *, is_real: bool) -> tuple[PullResult, str]:
    host = cluster.host
    guest = cluster.find(taken)
    if guest is None or is_over(guest.absence, taken.turn) or not guest.absence.is_kept:
        return LEFT, "left alone: a switch is under way, or kvmha site watch has not backed up its disks yet"
    if problem := describe_other_name(cluster, guest):
        return FAILED, problem
    result: PullResult = CURRENT
    message = f"{cluster.standby} has no newer backup of it"
    copy_at = guest.absence.copy_at
    newest = find_newest(there, guest, host.wall_clock())
    if is_real and any(each.is_aside and is_same_time(copy_at, each.at) for each in there):
        _set_given_up_aside(cluster, guest, there)
        copy_at = 0.0
    if newest is not None and not is_real and newest.at > copy_at:
        return UPDATED, f"would get backup {newest.id} from {cluster.standby}"
    if newest is not None and newest.at > copy_at:
        own = open_repository(host, cluster.backup)
        copies = (each for each in catalog.find_backups(own, guest.guest) if each.pulled_at and not each.is_aside)
        # A way back may have brought a later one since the list was made.
        if all(each.at <= newest.at for each in copies):
            differences.refuse_full_repository(own, newest.bytes_stored or 0)
            copy = differences.copy_backup(host, pull.open_other(host, cluster.settings), own, newest, say=cluster.say)
            cluster_records.record_backup(host, guest.guest, copy.make_record(cluster.here))
            result = UPDATED
            message = f"its newest backup at {cluster.standby} is here now, as {copy.id}"
        copy_at = newest.at
    if is_real:
        now = round(host.wall_clock())
        cluster.change(taken, lambda old, _is_held: old.replace(copy_at=copy_at, copied_at=now))
    return result, message


def _set_given_up_aside(cluster: HomeCluster, guest: HomeGuest, there: Sequence[Backup]) -> None:
    """Let no restore here take a backup of this absence that the guest has not gone on from."""
    own = open_repository(cluster.host, cluster.backup)
    since = find_departure(guest.absence)
    copies = [each for each in catalog.find_backups(own, guest.guest) if each.at >= since and not each.is_aside]
    if given_up := sorted((each for each in copies if is_given_up(each, there)), key=lambda each: each.at):
        catalog.set_aside_since(own, given_up[-1], given_up[0].at - 0.01)
