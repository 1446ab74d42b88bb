"""The steps of a switch at the guests' home. Each may be interrupted, repeated, or come late.

Invariant: from before its last backup until its turn ends, a guest is kept stopped here; its disks are overwritten only
after what they hold is in a backup, and it is not started while they are half written.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from kvmha.actions.guest_data import overwritten_disks
from kvmha.errors import UserError
from kvmha.features.site.home_cluster import HomeCluster
from kvmha.features.site.home_disks import HomeDisks
from kvmha.host import CommandError
from kvmha.policy.backups.disk_stamps import SAME, judge_stamps
from kvmha.policy.cluster.claims import CHANGE, CONTROL, ClaimKind
from kvmha.policy.sites import site_switch
from kvmha.policy.sites.site_messages import Arrival, HomeGuest
from kvmha.policy.sites.site_switch import Absence, Taken, TurnError, is_over, is_same_time
from kvmha.remedy import about, advise, problem_of, with_remedy

if TYPE_CHECKING:
    from kvmha.record import FieldOf

CLAIM_WAIT_S = 3600.0
"""A step whose command was killed at the standby goes on here; its repetition waits for it."""


def find_guest(home: HomeCluster, taken: Taken) -> HomeGuest:
    """Return the guest that the standby means. Raises UserError."""
    guest = home.find(taken)
    if guest is None:
        remedy = (
            "to add it, run "
            + advise("kvmha site watch", place="there")
            + ", then "
            + advise(
                ("kvmha", "backup", "restore", "--all", "--repository", home.settings.repository or "ADDRESS"),
                place="there",
            )
            + f", then repeat this command; if you prefer a full copy, make {home.name} the standby site of "
            f"{home.standby}, and switch to it"
        )
        raise UserError(about(taken.guest, f"{home.name} has no guest with the UUID {taken.uuid}"), remedy)
    if guest.guest != taken.guest:
        rename = f"run kvmha guest rename {guest.guest} {taken.guest}"
        remedy = f"there, {rename if guest.is_held else f'stop it, {rename}, start it'}; then repeat this command"
        raise UserError(about(taken.guest, f"is called {guest.guest} at {home.name}"), remedy)
    return guest


@contextlib.contextmanager
def _hold_for_step(home: HomeCluster, verb: str, taken: Taken, kind: ClaimKind = CHANGE) -> Iterator[None]:
    with home.hold(verb, taken.guest, kind, wait_s=CLAIM_WAIT_S):
        try:
            yield
        except TurnError as error:
            raise UserError(about(taken.guest, f"refused by {home.name}: {error}")) from None


def _update_absence(home: HomeCluster, taken: Taken, **changes: FieldOf[Absence]) -> Absence:
    """Change a guest's record. Raises TurnError unless it is still away in that turn."""

    def change(absence: Absence, _is_held: bool) -> Absence:
        if is_over(absence, taken.turn):
            raise TurnError("a later switch has begun")
        return absence.replace(**changes)

    return home.change(taken, change)


def _back_up_last(home: HomeCluster, taken: Taken) -> Absence:
    """Record a guest's last backup; with the stamps of its disks, unless an interrupted call has made that backup."""
    begun = home.host.wall_clock()
    at = home.back_up_last(taken.guest)
    return _update_absence(
        home, taken, at=at, marks=HomeDisks(home).read_stamps(taken.guest) if at > begun - 1.0 else {}
    )


def leave(home: HomeCluster, taken: Taken) -> float:
    """Give a guest up; return the time of its last backup."""
    with _hold_for_step(home, "site switch", taken):
        find_guest(home, taken)
        absence = home.change(taken, lambda old, is_held: site_switch.open_absence(old, taken.turn, is_held=is_held))
        return absence.at or _back_up_last(home, taken).at


def stop_taken(home: HomeCluster, taken: Taken) -> Absence:
    """Have the cluster keep a guest stopped that the standby has, unless that is out of date; return its record."""
    return home.change(
        taken, lambda old, is_held: site_switch.note_taken(old, taken, is_held=is_held) or old, stops=True
    )


def keep_aside(home: HomeCluster, taken: Taken) -> Absence:
    """Make sure that a protected backup has what only this site's disks have. The caller holds the guest."""
    absence = stop_taken(home, taken)
    if is_over(absence, taken.turn) or absence.is_kept:
        return absence
    aside = home.set_aside(taken.guest, absence.at) if absence.at else ""
    if not aside:
        home.say(f"{taken.guest}: backing up what it has written at {home.name}, before that is overwritten")
        absence = _back_up_last(home, taken)
        aside = home.set_aside(taken.guest, absence.at)
    if not aside:
        raise UserError(about(taken.guest, f"the repository of {home.name} lacks the backup that was just made"))
    home.alert(taken.guest, format_aside(taken.guest, home.name, aside))
    return _update_absence(home, taken, is_kept=True, aside=aside, own_at=absence.at)


def format_aside(guest: str, home: str, backup: str) -> str:
    """Return where a guest's lost data are."""
    return about(
        guest,
        f"what it last wrote at {home} is kept there in the protected backup {backup} (for single files, run "
        f"kvmha backup files {guest} PATH --id {backup}; for a whole guest, kvmha backup restore {guest} --id {backup} "
        f"--new {guest}-old)",
    )


def check_return(home: HomeCluster, taken: Taken, sizes: Mapping[str, int]) -> HomeGuest:
    """Return a guest that could come back with disks of these sizes; change nothing. Raises UserError."""
    guest = find_guest(home, taken)
    if taken.turn < guest.absence.turn:
        raise UserError(
            about(taken.guest, f"refused by {home.name}: it knows of a later switch than {home.standby} does")
        )
    if not is_over(guest.absence, taken.turn):
        HomeDisks(home).check_disks(guest, sizes)
    return guest


def write(home: HomeCluster, taken: Taken, at: float, *, is_next: bool = False) -> float:
    """Make a guest's disks and firmware those of the backup of that time; return 0 if it is home already.

    ``is_next``: the same command has just had them written.
    """
    with _hold_for_step(home, "site back", taken):
        find_guest(home, taken)
        absence = keep_aside(home, taken)
        if is_over(absence, taken.turn):
            return 0.0
        _write_disks(home, taken, absence, at, is_next=is_next)
        return at


def _write_disks(home: HomeCluster, taken: Taken, absence: Absence, at: float, *, is_next: bool = False) -> None:
    guest = taken.guest
    disks = HomeDisks(home)
    is_recorded = is_same_time(absence.at, at) and not absence.next_at
    stamps = disks.read_stamps(guest) if is_recorded else {}
    if is_recorded and judge_stamps(absence.marks, stamps, stamps) == SAME:
        return
    plan = disks.plan_write(guest, absence, at, is_next=is_next)
    if plan is None and is_recorded and not disks.has_changed(guest, absence):
        return
    if plan is None:
        raise UserError(
            about(
                guest,
                f"the backup to be written to its disks at {home.name} is neither in the repository there nor in "
                f"{home.settings.repository} (check site.repository at {home.name})",
            )
        )
    if not plan.is_done:
        overwritten_disks.refuse_locked(home.host, plan.disks)
        if plan.foreign:
            home.say(f"{guest}: backing up what {', '.join(plan.foreign)} holds now, before that is overwritten")
            home.continue_backups(guest)
            aside = disks.keep_foreign(guest, plan)
            changed = f"{guest}: its disks at {home.name} were changed while it was away"
            home.alert(guest, f"{changed}; {problem_of(format_aside(guest, home.name, aside))}")
            absence = absence.replace(aside=absence.aside or aside)
        _update_absence(home, taken, next_at=at, aside=absence.aside)
        disks.write(guest, plan)
    _update_absence(home, taken, at=at, next_at=0.0, marks=disks.read_stamps(guest))


def _restore_changed(home: HomeCluster, taken: Taken) -> None:
    """Give a guest that goes on from its disks the recorded backup, if they may no longer hold that."""

    def find_changed() -> Absence | None:
        guest = home.find(taken)
        if guest is None or guest.guest != taken.guest or not guest.is_held or not guest.absence.at:
            return None
        absence = guest.absence
        if is_over(absence, taken.turn):
            return None
        if absence.next_at:
            return absence if is_same_time(absence.next_at, absence.at) else None
        return absence if HomeDisks(home).has_changed(guest.guest, absence) else None

    if find_changed() is not None:
        with _hold_for_step(home, "site back", taken):
            if (absence := find_changed()) is not None:
                _write_disks(home, taken, absence, absence.at)


def resume(home: HomeCluster, taken: Taken, at: float, wait_s: float) -> Arrival | None:
    """End a guest's turn, and start it from the backup of that time, or else from its disks as they are.

    Returns None for a guest that is stopped on purpose, or was removed, and has not run at the standby.
    """
    if not at:
        _restore_changed(home, taken)
    with _hold_for_step(home, "site back", taken, CONTROL):
        home.change(taken, lambda old, is_held: site_switch.end_absence(old, taken.turn, at, is_held=is_held))
        guest = find_guest(home, taken) if at else home.find(taken)
        if guest is None:
            return None
        home.give_back(guest.guest)
    arrival = home.start(guest.guest, wait_s) if at or guest.is_wanted else None
    try:
        home.continue_backups(guest.guest)
    except (UserError, CommandError) as error:
        home.say(
            with_remedy(f"{guest.guest}: its next backups may fail: {error}", "see " + advise("kvmha backup status"))
        )
    return arrival
