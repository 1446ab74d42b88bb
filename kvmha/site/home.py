"""The steps of a switch at the guests' home. Each may be interrupted, repeated, or come late.

Invariant: from before its last backup until its turn ends, a guest is kept stopped here; its disks are overwritten only
after what they hold is in a backup, and it is not started while they are half written.
"""

from __future__ import annotations

import contextlib

from kvmha.errors import UserError
from kvmha.policy import site_switch
from kvmha.policy.claims import CHANGE, CONTROL
from kvmha.policy.site_switch import TurnError, is_over, is_same_time
from kvmha.site.home_disks import HomeDisks

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from kvmha.policy.site_messages import Arrival, HomeGuest
    from kvmha.policy.site_switch import Absence, Taken
    from kvmha.site.home_cluster import HomeCluster

HOLD_WAIT_S = 3600.0
"""A step whose command was killed at the standby goes on here; its repetition waits for it."""


def find_guest(home: HomeCluster, taken: Taken) -> HomeGuest:
    """Return the guest that the standby means. Raises UserError."""
    guest = home.find(taken)
    if guest is None:
        ways = (
            "there, kvmha site watch keeps it from starting, and kvmha backup restore --all --repository "
            f"{home.settings.repository or 'ADDRESS'} adds it; then repeat this command. "
            f"Or let {home.name} stand by for {home.standby}, and switch"
        )
        raise UserError(f"{taken.guest}: {home.name} has no guest with the UUID {taken.uuid} ({ways})")
    if guest.guest != taken.guest:
        remedy = f"there, kvmha guest remove {guest.guest} leaves its disks; this command then says how to go on"
        raise UserError(f"{taken.guest}: is called {guest.guest} at {home.name} ({remedy})")
    return guest


@contextlib.contextmanager
def _step(home: HomeCluster, verb: str, taken: Taken, kind: str = CHANGE) -> Iterator[None]:
    with home.hold(verb, taken.guest, kind, wait_s=HOLD_WAIT_S):
        try:
            yield
        except TurnError as error:
            raise UserError(f"{taken.guest}: refused by {home.name}: {error}") from None


def _update(home: HomeCluster, taken: Taken, **changes: object) -> Absence:
    """Change a guest's record. Raises TurnError unless it is still away in that turn."""

    def change(absence: Absence, _is_held: bool) -> Absence:
        if is_over(absence, taken.turn):
            raise TurnError("a later switch has begun")
        return absence.replace(**changes)

    return home.change(taken, change)


def leave(home: HomeCluster, taken: Taken) -> float:
    """Give a guest up; return the time of its last backup."""
    with _step(home, "site switch", taken):
        find_guest(home, taken)
        absence = home.change(taken, lambda old, is_held: site_switch.open_absence(old, taken.turn, is_held=is_held))
        return absence.at or _update(home, taken, at=home.back_up_last(taken.guest)).at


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
        absence = _update(home, taken, at=home.back_up_last(taken.guest))
        aside = home.set_aside(taken.guest, absence.at)
    if not aside:
        raise UserError(f"{taken.guest}: the repository of {home.name} lacks the backup that was just made")
    home.alert(taken.guest, format_aside(taken.guest, home.name, aside))
    return _update(home, taken, is_kept=True, aside=aside)


def format_aside(guest: str, home: str, backup: str) -> str:
    """Return where a guest's lost data are."""
    return (
        f"{guest}: what it last wrote at {home} is kept there in the protected backup {backup} (kvmha backup files "
        f"{guest} PATH --id {backup}; kvmha backup restore {guest} --id {backup} --new {guest}-old)"
    )


def check_return(home: HomeCluster, taken: Taken, sizes: Mapping[str, int]) -> HomeGuest:
    """Return a guest that could come back with disks of these sizes; change nothing. Raises UserError."""
    guest = find_guest(home, taken)
    if taken.turn < guest.absence.turn:
        raise UserError(f"{taken.guest}: refused by {home.name}: it knows of a later switch than {home.standby} does")
    if not is_over(guest.absence, taken.turn):
        HomeDisks(home).check_disks(guest, sizes)
    return guest


def write(home: HomeCluster, taken: Taken, at: float) -> float:
    """Make a guest's disks and firmware those of the standby's backup of that time; return 0 if it is home already."""
    with _step(home, "site back", taken):
        find_guest(home, taken)
        absence = keep_aside(home, taken)
        if is_over(absence, taken.turn):
            return 0.0
        # What was begun is completed first: that keeps it known what the disks hold.
        for new_at in filter(None, (absence.next_at, at)):
            if is_same_time(absence.at, new_at) and not absence.next_at:
                continue
            write_disks = HomeDisks(home).prepare_write(taken.guest, absence.at, new_at)
            if write_disks is None and new_at == at:
                raise UserError(f"{taken.guest}: {home.name} finds no such backup in {home.settings.repository}")
            if write_disks is None:
                absence = _update(home, taken, at=0.0)
                continue
            _update(home, taken, next_at=new_at)
            write_disks()
            absence = _update(home, taken, at=new_at, next_at=0.0)
        return at


def resume(home: HomeCluster, taken: Taken, at: float, wait_s: float) -> Arrival | None:
    """End a guest's turn, and start it from the backup of that time, or else from its disks as they are.

    Returns None for a guest that is stopped on purpose, or was removed, and has not run at the standby.
    """
    with _step(home, "site back", taken, CONTROL):
        home.change(taken, lambda old, is_held: site_switch.end_absence(old, taken.turn, at, is_held=is_held))
        guest = find_guest(home, taken) if at else home.find(taken)
        if guest is None:
            return None
        home.give_back(guest.guest)
        if not (at or guest.is_wanted):
            return None
    return home.start(guest.guest, wait_s)
