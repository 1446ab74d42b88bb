"""The way back, at the standby: also from a switch that has stopped half way.

Invariant: the home is told to start a guest only after this site has recorded that it has given the guest up, which it
does only once the home's disks hold the last backup, or a protected backup has it, or if the guest has never run here.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator, Mapping, Sequence

from kvmha.actions.backup_store import catalog, differences
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.stored_guest import read_priority
from kvmha.errors import UserError
from kvmha.features.site import definition_changes, double_run, pull, replica_files, switch
from kvmha.features.site.home import format_aside
from kvmha.features.site.last_changes import LastBackupListener
from kvmha.features.site.link import Link, SiteError
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError
from kvmha.policy.backups.disk_stamps import SAME
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.site import REPLICA, RETURNING, Replica, format_loss, name_taken
from kvmha.policy.sites.site_messages import BACK_UP, CHECK_RETURN, GUESTS, RESUME, WRITE, Arrival, HomeGuest
from kvmha.policy.sites.site_pull import note_failure
from kvmha.policy.sites.site_switch import (
    GIVEN_UP,
    HOME,
    MOMENT_S,
    RELEASED,
    STANDBY,
    STARTED,
    STOPPING,
    UNDONE,
    format_twice,
    is_over,
    is_same_time,
)
from kvmha.remedy import about, advise, join, with_remedy


def check_back(
    standby: Standby, link: Link, names: Sequence[str], keep: str = "", *, is_overridden: bool = False
) -> list[str]:
    """Return the guests to take back, in their order; without names all, the unimportant ones first.

    Reports whose data are set aside, and which changes are dropped. Raises UserError with all that is against
    any of them.
    """
    replicas = switch.choose_replicas(standby, names)
    errors = []
    priorities = {}
    for replica in (each for each in replicas if names and each.state == REPLICA):
        standby.report(f"{replica.guest}: is at {link.other} already")
    replicas = [replica for replica in replicas if replica.state != REPLICA]
    guests = switch.query_home_guests(link) if replicas else ()
    for replica in replicas:
        try:
            if replica.stage in GIVEN_UP and not standby.is_active(replica):
                _refuse_other_choice(link, replica, keep)
            elif _has_run(standby, replica):
                _check_return(standby, link, guests, replica, _choose_kept_site(replica, keep))
                _check_definition(standby, link.other, replica, is_overridden=is_overridden)
            has_priority = not names and bool(replica.backup)
            priorities[replica.guest] = has_priority and read_priority(switch.read_complete_backup(standby, replica))
        except UserError as error:
            errors.append(str(error))
    if errors:
        raise UserError(join("\n", errors))
    return sorted(priorities, key=priorities.__getitem__)


def _choose_kept_site(replica: Replica, keep: str) -> str:
    """Return whose data win: if none are named, those that an interrupted way back was told to keep."""
    return keep or (replica.keep if replica.state == RETURNING else "")


def _refuse_other_choice(link: Link, replica: Replica, keep: str) -> None:
    guest = replica.guest
    kept = replica.keep or STANDBY
    if replica.stage == RELEASED and keep not in ("", kept):
        restore = advise(f"kvmha backup restore {guest} --id ID", place=f"at {link.other}", blanks=["ID"])
        remedy = (
            "finish with "
            + advise(f"kvmha site back {guest}")
            + f"; then, to get the {keep} site's data, run "
            + restore
        )
        raise UserError(
            about(guest, f"too late for --keep {keep}: it is already returning with the {kept} site's data"), remedy
        )


def _check_return(standby: Standby, link: Link, guests: Sequence[HomeGuest], replica: Replica, keep: str) -> None:
    guest = replica.guest
    claimed = double_run.with_own_turn(standby, guests, replica)
    is_taken_back = claimed.turn != replica.turn
    sizes = {} if keep == HOME else read_sizes(standby, replica)
    link.request(CHECK_RETURN, taken=(name_taken(claimed if keep == STANDBY else replica),), sizes=sizes)
    if keep == HOME or (is_taken_back and not keep):
        age = format_loss(standby.host.wall_clock() - _find_first_own_write(standby, replica))
        other = "" if keep else f" (to use the data of {standby.name} instead, add --keep {STANDBY})"
        standby.report(
            f"{guest}: goes on from its data at {link.other}; what it has written at {standby.name}, in up to {age}, "
            f"is only kept in a protected backup{other}"
        )
    elif is_taken_back:
        standby.report(f"{guest}: what it has written at {link.other} meanwhile is only kept in a protected backup")


def _check_definition(standby: Standby, home: str, replica: Replica, *, is_overridden: bool) -> None:
    """Raise UserError for changes that the guest would lose. A way back that has begun was asked already."""
    if replica.state == RETURNING:
        return
    guest = replica.guest
    lines = [
        about(guest, f"this change of its definition does not come back to {home}: {change}")
        for change in definition_changes.list_changes(standby, replica)
    ]
    if lines and not is_overridden:
        raise UserError(join("\n", lines), f"repeat at {home} what it needs there; then --override continues")
    for line in lines:
        standby.report(line)


def _find_first_own_write(standby: Standby, replica: Replica) -> float:
    """Return the time before which a guest's disks here have nothing that its home lacks.

    Until a pull has followed ``--keep home``, they hold what was set aside, and a switch with --lost goes on from that.
    """
    backups = catalog.find_backups(open_repository(standby.host, standby.backup), replica.guest)
    if any(each.id == replica.backup and each.is_aside for each in backups):
        return replica.at
    return replica.switched_at or replica.at


def read_sizes(standby: Standby, replica: Replica) -> Mapping[str, int]:
    """Return the sizes of a guest's disks, as its last backup at this site has them."""
    restic = open_repository(standby.host, standby.backup)
    newest = catalog.Catalog(standby.host, restic, replica.guest).newest(replica.guest)
    return newest.disks if newest is not None else {target: disk.size for target, disk in replica.disks.items()}


def _has_run(standby: Standby, replica: Replica) -> bool:
    """Tell whether a guest may have written here. Raises UserError for one that was removed since."""
    if standby.is_guest(replica):
        return True
    if replica.stage:
        remedy = (
            "first run "
            + advise(f"kvmha site switch {replica.guest}")
            + ", which adds it again with its disks as they are"
        )
        raise UserError(about(replica.guest, f"has run at {standby.name}, and is no longer a guest there"), remedy)
    return False


def return_guest(standby: Standby, link: Link, guest: str, *, wait_s: float, keep: str = "") -> Arrival:
    """Give a guest back to its home, or complete that; it is a replica again. Raises UserError, CommandError.

    Without ``keep`` its data here win, unless the home has taken it back.
    """
    with switch.hold(standby, guest), switch.record_failure(standby, guest) as replica:
        stopped_at = None
        if replica.state == REPLICA:
            return Arrival(guest=guest)
        if replica.stage in GIVEN_UP and _has_run_again(standby, replica):
            standby.report(f"{guest}: was started at {standby.name} after it was given back; its return begins anew")
            replica = standby.update(guest, stage=STARTED)
        is_given_up = replica.stage in GIVEN_UP
        if is_given_up:
            _refuse_other_choice(link, replica, keep)
        elif not _has_run(standby, replica):
            replica = standby.update(guest, state=RETURNING, stage=UNDONE, keep="")
        else:
            replica = _copy_home_while_running(standby, link, replica, _choose_kept_site(replica, keep))
            is_next = replica.stage != STOPPING
            listener = LastBackupListener(standby, guest)
            with switch.advise_on_failure(guest, link.other):
                replica = _stop_and_give_up(
                    standby, link, standby.update(guest, stage=STOPPING), listener, is_next=is_next
                )
            stopped_at = listener.stopped_at if is_next else None
        with _advise_to_repeat(guest, link.other):
            at = replica.at if replica.stage == RELEASED else 0.0
            taken = (name_taken(replica),)
            if replica.keep == HOME:
                at = _restore_own_data_at_home(standby, link, replica)
            elif is_given_up and at:
                link.request(WRITE, taken=taken, at=at)
            if standby.is_active(replica):
                raise SiteError(about(guest, f"something has started it at {standby.name} during kvmha site back"))
            reply = link.request(RESUME, taken=taken, at=at, wait_s=wait_s)
            outage_s = None if stopped_at is None else standby.host.now() - stopped_at
        # The wait for its service may have taken minutes.
        if standby.is_active(replica):
            raise SiteError(about(guest, format_twice(guest, standby.name)))
        with _advise_to_repeat(guest, link.other):
            _make_replica_again(standby, link, replica)
        for aside in filter(None, (each.absence.aside for each in reply.guests if replica.keep != HOME)):
            standby.report(format_aside(guest, link.other, aside))
        result = (reply.arrival or Arrival(guest=guest)).replace(guest=guest)
        return result.replace(outage_s=None if result.error else outage_s)


@contextlib.contextmanager
def _advise_to_repeat(guest: str, home: str) -> Iterator[None]:
    try:
        yield
    except (UserError, CommandError) as error:
        remedy = (
            "run "
            + advise(f"kvmha site back {guest}")
            + " again; "
            + advise(f"kvmha site switch {guest} --lost", condition=f"if {home} is lost, run")
        )
        raise SiteError(
            with_remedy(
                f"{error}\n{guest}: kvmha site back is not complete, and the guest may not be running at {home}", remedy
            )
        ) from None


def _has_run_again(standby: Standby, replica: Replica) -> bool:
    """Tell whether a guest that was given up has been started here since, or its disks are no longer its backup."""
    if standby.is_active(replica):
        return True
    if not standby.is_guest(replica) or standby.judge_disks(replica) == SAME:
        return False
    last = standby.back_up(replica.guest, is_last=True)
    return last.id != replica.backup and not is_same_time(last.at, replica.at)


def _copy_home_while_running(standby: Standby, link: Link, replica: Replica, keep: str) -> Replica:
    """Record the way back, and have the home write most of a guest's data while it still runs here."""
    guest = replica.guest
    turn = replica.turn
    if keep == STANDBY:
        turn = double_run.with_own_turn(standby, link.request(GUESTS).guests, replica).turn
    if replica.stage == STOPPING:
        return standby.update(guest, state=RETURNING, turn=turn, keep=keep)
    standby.report(f"{guest}: bringing its disks at {link.other} up to date while it runs here")
    backup = standby.back_up(guest)
    taken = (name_taken(replica.replace(turn=turn)),)
    home_guests = link.request(CHECK_RETURN, taken=taken, sizes={} if keep == HOME else backup.disks).guests
    for target in sorted(replica.disks.keys() - backup.disks.keys()):
        standby.report(f"{guest}: {target} is not in its backups here, so it stays as it was at {link.other}")
    replica = standby.update(guest, state=RETURNING, stage=STARTED, turn=turn, keep=keep)
    if keep == HOME:
        _restore_own_data_at_home(standby, link, replica)
    elif not any(is_over(each.absence, turn) for each in home_guests):
        link.request(WRITE, taken=taken, at=backup.at)
    return replica


def _restore_own_data_at_home(standby: Standby, link: Link, replica: Replica) -> float:
    """Have the home's disks hold what the guest last wrote there; return that backup's time, or 0 if it needs none.

    A way back that was begun has overwritten them, but only after they were kept.
    """
    guest = double_run.find_at_home(link.request(GUESTS).guests, replica)
    if guest is None or is_over(guest.absence, replica.turn) or not (guest.absence.is_away and guest.absence.is_kept):
        return 0.0
    at = guest.absence.own_at or replica.at
    aside = guest.absence.aside
    # An older home does not record that time.
    if aside and not guest.absence.own_at:
        backups = differences.list_foreign(pull.open_other(standby.host, standby.settings)).backups
        at = next((backup.at for backup in backups if backup.id == aside), 0.0)
    if not at:
        remedy = "run " + advise(f"kvmha site back {replica.guest} --keep {STANDBY}")
        raise UserError(about(replica.guest, f"{link.other} no longer has the backup {aside} of its own data"), remedy)
    return link.request(WRITE, taken=(name_taken(replica),), at=at).at


def _stop_and_give_up(
    standby: Standby, link: Link, replica: Replica, listener: LastBackupListener, *, is_next: bool
) -> Replica:
    """Stop a guest, have the home write its last backup or keep that aside, and give the guest up."""
    guest = replica.guest
    keep = replica.keep
    standby.report(f"{guest}: stopping at {standby.name}, for its final backup")
    last = standby.back_up(guest, is_last=True, hear=listener.hear)
    at = last.at
    stamps = standby.read_stamps(replica)
    taken = (name_taken(replica),)
    if keep != HOME and not link.request(WRITE, taken=taken, at=at, is_next=is_next, changes=listener.changes).at:
        if keep:
            raise SiteError(
                about(
                    guest,
                    f"--keep {keep} is not applied: {link.other} has just taken the guest back with kvmha site "
                    "back --lost",
                )
            )
        standby.report(f"{guest}: {link.other} has taken the guest back, and runs it from its own disks")
        keep = HOME
    if keep == HOME:
        shared_at = set_aside(standby, last, _find_last_common_time(link, replica))
        # The disks here lack all that it has written there since the switch, and an estimated loss has to say so.
        at = min(replica.at, shared_at)
        standby.report(format_aside(guest, standby.name, last.id))
    disks = {target: disk.replace(size=last.disks.get(target, disk.size)) for target, disk in replica.disks.items()}
    # If the guest has got or lost a disk here, the replica counts as holding no backup: the next pull compares all.
    backup = last.id if last.disks.keys() == disks.keys() else ""
    return standby.update(
        guest, stage=RELEASED, disks=disks, backup=backup, at=at, keep=keep, is_twice=False, marks=stamps, damage=""
    )


def _find_last_common_time(link: Link, replica: Replica) -> float:
    """Return the time after which the home's copy of a guest has nothing that was written here."""
    guest = double_run.find_at_home(link.request(GUESTS).guests, replica)
    return max(replica.switched_at or replica.at, 0.0 if guest is None else guest.absence.resumed_at)


def _make_replica_again(standby: Standby, link: Link, replica: Replica) -> None:
    """Make a guest that its home has resumed a replica again."""
    guest = replica.guest
    standby.withdraw(replica)
    if replica.keep == HOME:
        # Until then the newest backup at both sites is one of those that the guest does not go on from.
        try:
            link.request(BACK_UP, taken=(name_taken(replica),))
        except (UserError, CommandError) as error:
            standby.report(
                with_remedy(str(error), "run " + advise(f"kvmha backup run {guest}", place=f"at {link.other}"))
            )
    at = replica.at if standby.find(guest).backup else 0.0
    standby.update(
        guest,
        state=REPLICA,
        stage="",
        is_after_loss=False,
        switched_at=0.0,
        at=at,
        was_stopped=False,
        keep="",
        is_twice=False,
        copied_at=0.0,
        **note_failure(replica, "", 0.0),
    )
    for name, problem in replica_files.synchronize(standby).items():
        standby.report(f"{name}: {problem}")


def set_aside(standby: Standby, backup: Backup, since: float = math.inf) -> float:
    """Protect a backup in this site's repository, and set it aside with those that this site has made after a time.

    Returns the time of the last backup before them; without one, ``since``.
    """
    own = open_repository(standby.host, standby.backup)
    backups = catalog.find_backups(own, backup.guest)
    first = min((each.at for each in backups if not each.pulled_at and each.at > since + MOMENT_S), default=backup.at)
    catalog.set_aside_since(own, backup, first - 0.01)
    return max((each.at for each in backups if each.at < first and not each.is_aside), default=since)
