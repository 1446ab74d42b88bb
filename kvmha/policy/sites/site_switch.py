"""Which of two sites has a guest: what its home records of that, and which request it still follows.

Each switch of a guest has a number, its *turn*, which only grows. The standby names it in every request and answer, so
one that comes late changes nothing. Invariants: the standby starts a guest only after its home has given it up in that
turn, or a person has said that the home is lost; the home ends a turn only after the standby has given the guest up.
"""

from __future__ import annotations

from kvmha.record import Record
from kvmha.remedy import advise, with_remedy

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from typing import Final, Literal

    SwitchStage = Literal["", "started", "served", "stopping", "released", "undone"]

# The stages of a guest at the standby: it was started here; it has answered; its last backup has begun; the standby
# has given it up, with that backup; or has given it up without having run it.
STARTED: Final = "started"
SERVED: Final = "served"
STOPPING: Final = "stopping"
RELEASED: Final = "released"
UNDONE: Final = "undone"

GIVEN_UP: tuple[SwitchStage, ...] = (RELEASED, UNDONE)

# Whose data a guest goes on from after a way back. The other site keeps its own in a protected backup.
HOME = "home"
STANDBY = "standby"


MOMENT_S = 0.0005
"""Two backups of a guest differ by more."""


class TurnError(Exception):
    """A request does not fit what the home has recorded; the message says why."""


class Taken(Record):
    """A guest that the standby has, or asks for."""

    guest: str
    uuid: str
    turn: int = 0
    at: float = 0.0
    """The time of the backup that it was started from there."""
    is_after_loss: bool = False
    since: float = 0.0
    """When it came there. A turn that ends a double run begins later."""


class DiskStamp(Record):
    """What could be seen of a disk at a moment without reading it; empty if it was not found."""

    place: str = ""
    """Identifies the disk's path, format and layers."""
    identity: str = ""
    """Changes with any change of a file."""
    counter: str = ""
    """Identifies the counter of a device's writes: another node or boot counts anew."""
    writes: str = ""
    """The count; of a file its size and time."""


class Absence(Record):
    """The last switch of a guest, as its home has it."""

    turn: int = 0
    is_away: bool = False
    """If not, the turn is over."""
    since: float = 0.0
    """Since when the standby has had it, if that is known."""
    at: float = 0.0
    """The time of the backup that its disks here hold; 0 if that is not known."""
    marks: Mapping[str, DiskStamp] = {}
    """By target, what they looked like then."""
    next_at: float = 0.0
    """That of the backup that is being written to them."""
    is_kept: bool = False
    """They hold nothing that is only there, and may be overwritten."""
    aside: str = ""
    """The id of the protected backup with what the standby has never got."""
    own_at: float = 0.0
    """Once they are kept, the time of the backup with what the guest last wrote here."""
    guest: str = ""
    """Its name at the standby, while it is away or active at both sites."""
    is_twice: bool = False
    """Both sites have it as their own."""
    copy_at: float = 0.0
    """The time of the newest backup from the standby that the home's repository has."""
    copied_at: float = 0.0
    """When the standby was last seen to have no newer one."""
    resumed_at: float = 0.0
    """Once the turn is over, the time of the backup that the guest has gone on from; 0 for its disks as they were."""


class Watch(Record):
    """What a node of the home keeps in the file WATCH: it needs that before the cluster runs."""

    home: str
    standby: str
    hosts: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    """The home's other nodes."""
    taken: tuple[Taken, ...] = ()
    """What the standby has answered last."""
    answered_at: float = 0.0
    first_at: float = 0.0
    """When it was first asked."""
    refusal: str = ""
    """Why a host that is not silent has given no answer since."""


def is_same_time(at: float, other: float) -> bool:
    """Tell whether two times are those of one backup."""
    return bool(at) and abs(at - other) < MOMENT_S


def choose_turn(now: float, *earlier: int) -> int:
    """Return the number of a new switch. By the clock it is also later than those of a record that was forgotten."""
    return max(int(now), *(turn + 1 for turn in earlier))


def find_departure(absence: Absence) -> float:
    """Return since when a guest may have written at the standby: a turn is the time at which it began."""
    return min(absence.since or absence.turn, absence.turn)


def merge_taken(*lists: Iterable[Taken]) -> tuple[Taken, ...]:
    """Return each guest once, with its last turn."""
    by_uuid = {taken.uuid: taken for taken in sorted((each for one in lists for each in one), key=lambda t: t.turn)}
    return tuple(sorted(by_uuid.values(), key=lambda taken: taken.guest))


def is_over(absence: Absence, turn: int) -> bool:
    """Tell whether a turn has ended, or a later one has begun."""
    return turn < absence.turn or (turn == absence.turn and not absence.is_away)


def open_absence(absence: Absence, turn: int, *, is_held: bool) -> Absence:
    """Return the record of a guest that is asked for; with ``at``, it has left already. Raises TurnError.

    ``is_held``: it has been kept stopped for the standby, so that what is recorded of its disks is still true.
    """
    if is_over(absence, turn):
        raise TurnError("this switch was cancelled")
    if absence.is_away and absence.next_at:
        raise TurnError("its disks are half written by an unfinished kvmha site back")
    return absence.replace(turn=turn) if absence.is_away and is_held else Absence(turn=turn, is_away=True)


def note_taken(absence: Absence, taken: Taken, *, is_held: bool) -> Absence | None:
    """Return the record of a guest that the standby says it has; None if that is out of date."""
    if is_over(absence, taken.turn):
        return None
    if not absence.is_away or not is_held:
        return Absence(turn=taken.turn, is_away=True)
    if not absence.is_kept and is_same_time(absence.at, taken.at):
        absence = absence.replace(is_kept=True, own_at=absence.at)
    return absence.replace(turn=taken.turn)


def end_absence(absence: Absence, turn: int, at: float, *, is_held: bool) -> Absence:
    """Return the record of a guest that is to run at home from the backup of that time. Raises TurnError.

    Without a time it has not run at the standby, and goes on from its disks as they are.
    """
    if turn < absence.turn:
        raise TurnError("a later switch has begun")
    if is_over(absence, turn):
        return absence.replace(is_twice=False)
    if absence.is_away and absence.next_at:
        raise TurnError("its disks are half written by an unfinished kvmha site back")
    if at and not (is_held and turn == absence.turn and is_same_time(absence.at, at)):
        raise TurnError("its disks there do not hold its final backup from the standby site")
    return Absence(turn=turn, aside=absence.aside if absence.is_away else "", resumed_at=at)


THIS_SITE = "this site"
"""What the standby calls itself in a message."""


def format_twice(guest: str, standby: str) -> str:
    """Return what is wrong with a guest that both sites have as their own, and the ways out."""
    keep_home = advise(f"kvmha site back {guest} --keep {HOME}", place="" if standby == THIS_SITE else f"at {standby}")
    ways = "run " + keep_home + f", or with --keep {STANDBY}"
    return with_remedy("is active at both sites, and may run twice", ways)


def format_refusal(standby: str, refusal: str) -> str:
    """Return what it means that a standby cannot be asked."""
    remedy = advise("kvmha site watch", condition="check site.hosts and the ssh keys, then run")
    return with_remedy(
        f"{standby}: refuses to tell which guests it has taken, so they may run twice: {refusal}", remedy
    )


def is_meant(taken: Taken, name: str, uuid: str) -> bool:
    """Tell whether the standby means this guest, which may have been renamed; one without a UUID goes by its name."""
    return taken.uuid.lower() == uuid.lower() if uuid else taken.guest == name
