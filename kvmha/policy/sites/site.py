"""What a site that stands by for a cluster knows of that cluster's guests, and what a switch would lose.

Times are seconds since the epoch. A backup is known by its guest and its time: its id differs between repositories.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, Literal

from kvmha.policy.backups.backup_records import UpkeepRecord
from kvmha.policy.sites.site_switch import SERVED, DiskStamp, Taken
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import advise

if TYPE_CHECKING:
    from kvmha.policy.backups.backup_records import ProofState
    from kvmha.policy.sites.site_switch import SwitchStage

    SiteGuestState = Literal["replica", "taking", "taken", "returning"]

# The states of a guest at the standby: it is at home; a switch has begun; it runs here; it is on its way back.
#
# Only in the first are its disks brought up to date by a pull.
REPLICA: Final = "replica"
TAKING: Final = "taking"
TAKEN: Final = "taken"
RETURNING: Final = "returning"


class SiteSettings(Record):
    """The section ``site``: with ``of`` at the site that stands by, and with ``standby`` at the guests' home."""

    of: str | None = None
    standby: str | None = None
    hosts: tuple[str, ...] = ()
    repository: str | None = None
    """That of the other site, which is only read."""
    password_file: str
    environment_file: str | None = None
    guests: tuple[str, ...] = ()
    pool: str | None = None
    folder: str | None = None
    networks: Mapping[str, str] = {}
    services: Mapping[str, str] = {}
    unencrypted: bool = False
    hook: str | None = None
    rehearse: str = "90d"


class ReplicaDisk(Record):
    """A disk of a replica."""

    name: str
    """Its name in the pool, or the path of its file on a single machine."""
    size: int
    """The bytes that the guest sees."""


class Rehearsal(Record):
    """What came of starting a copy of a replica."""

    at: float
    state: ProofState
    """As of a start from a backup: see ``backup_records``."""
    seconds: float = 0.0
    said: str = ""


class Replica(Record):
    """A guest of the other site, as the standby has it."""

    guest: str
    uuid: str
    state: SiteGuestState = REPLICA
    disks: Mapping[str, ReplicaDisk] = {}
    """By target."""
    backup: str = ""
    """The id, in this site's repository, of the backup that the disks hold; empty until there is one."""
    at: float = 0.0
    """When that backup was begun, by the other site's clock."""
    next_backup: str = ""
    """The id of the backup that is being written. While there is one, nothing is started from the disks."""
    next_disks: Mapping[str, ReplicaDisk] = {}
    """By target, the new disks that it is written to."""
    old_disks: tuple[ReplicaDisk, ...] = ()
    """Those that are still to be deleted."""
    marks: Mapping[str, DiskStamp] = {}
    """By target, what the disks looked like when they were known to hold their backup."""
    compared_at: float = 0.0
    """Since when every piece has been compared with the backup, or written anew."""
    part_compared_at: float = 0.0
    damage: str = ""
    """How the disks differ from their backup, until they are mended."""
    mended_at: float = 0.0
    pulled_at: float = 0.0
    """When the disks got their backup, by this site's clock."""
    every_s: int = 0
    """How often the other site backs the guest up; 0 if that is not known."""
    window: str = ""
    """The other site's ``backup.window``."""
    was_stopped: bool = False
    """The guest did not run when that backup was made, so no later one is expected."""
    first_at: float = 0.0
    """When the record was made: a rehearsal that never was is late from then on."""
    failure: str = ""
    """Why the last pull has not brought it up to date."""
    failed_at: float = 0.0
    """Since when pulls fail."""
    is_alerted: bool = False
    """People were told of that."""
    obstacle: str = ""
    """Why it could not be started here, as the last pull has found."""
    removed_at: float = 0.0
    """When it was first seen that the other site no longer has the guest."""
    change_rate: float = 0.0
    """Bytes per second that its backups add."""
    rehearsal: Rehearsal | None = None
    switched_at: float = 0.0
    is_after_loss: bool = False
    """It was taken by ``--lost``: its home has not given it up, and may have later data."""
    turn: int = 0
    """The number of its last switch, and how far that is: see ``site_switch``."""
    stage: SwitchStage = ""
    point: str = ""
    """The id of the earlier backup that this switch was told to start it from, and whether the disks have got that."""
    is_at_point: bool = False
    alerted_turn: int = 0
    """People were told that this switch is not finished."""
    keep: str = ""
    """On its way back, the site whose data it was told to go on from."""
    is_twice: bool = False
    """Its home has it as its own, too."""
    copied_at: float = 0.0
    """When its home last had the newest of its backups from this site."""
    switch_failure: str = ""
    """Why the last try has left its switch, or its way back, unfinished."""


class Pull(Record):
    """The last look at the other site's repository."""

    at: float = 0.0
    """When it last answered."""
    failure: str = ""
    """Why it has not answered since."""
    failed_at: float = 0.0
    is_alerted: bool = False
    has_repository: bool = False
    """This site's own repository has been there, and is never made again."""
    upkeep: UpkeepRecord = UpkeepRecord()
    """Of the repository of a single machine."""
    line_rate: float = 0.0
    """Bytes per second that came over the line; 0 until enough has come to tell."""
    clock_ahead_s: float = 0.0
    """By how much the other site's clock was seen to be ahead of this one's."""
    ahead_at: float = 0.0
    """The date of the last backup that was seen ahead; the clock counts as right once that one has a successor."""
    nodes: tuple[str, ...] = ()
    """The other site's nodes, as its backups name them."""


class SiteState(Record):
    """All that a standby knows."""

    replicas: Mapping[str, Replica] = {}
    pull: Pull = Pull()
    moved: Mapping[str, Replica] = {}
    """The guests that stay here for good, without their disks: ``at`` is since when, and ``is_after_loss`` says that
    their home has not removed them."""

    def with_replica(self, replica: Replica) -> SiteState:
        """Return the state with this record for its guest."""
        return self.replace(replicas={**self.replicas, replica.guest: replica})

    def without_replica(self, guest: str) -> SiteState:
        """Return the state without a guest's replica."""
        return self.replace(replicas={name: each for name, each in self.replicas.items() if name != guest})


def list_disk_names(state: SiteState) -> set[str]:
    """Return the names of the disks of all replicas."""
    return {disk.name for replica in state.replicas.values() for disk in list_disks(replica)}


def list_disks(replica: Replica) -> tuple[ReplicaDisk, ...]:
    """Return the disks of a replica, with those that it has not yet, or no longer."""
    return (*replica.disks.values(), *replica.next_disks.values(), *replica.old_disks)


def describe_pulled(state: SiteState) -> tuple[dict[str, tuple[str, ...]], float]:
    """Return by guest the ids of the backups that its replica needs, and when the last one has come."""
    replicas = [each for each in state.replicas.values() if each.backup or each.next_backup or each.state != REPLICA]
    needed = {
        each.guest: tuple(filter(None, (each.backup, each.next_backup, each.point if each.state != REPLICA else "")))
        for each in replicas
    }
    return needed, max((replica.pulled_at for replica in replicas), default=0.0)


def format_slow_line(state: SiteState) -> str:
    """Return that the guests change more than the line carries, with both rates; nothing if they do not."""
    changing = (each for each in state.replicas.values() if each.state == REPLICA and not each.removed_at)
    change_rate = sum(replica.change_rate for replica in changing)
    line_rate = state.pull.line_rate
    if not 0 < line_rate < change_rate:
        return ""
    changes, carries = map(format_rate, (change_rate, line_rate))
    return f"the link is too slow: the guests change {changes}, and the link carries {carries}"


def format_rate(rate: float) -> str:
    """Return bytes per second as what they come to in an hour."""
    return f"{format_bytes(round(rate * 3600))} an hour"


def age_s(replica: Replica, pull: Pull, now: float) -> float:
    """Return how old a replica's data are at most: what the guest has written in that time is lost with its home."""
    return max(now - replica.at + max(pull.clock_ahead_s, 0.0), 0.0)


def format_loss(seconds: float) -> str:
    """Return such a time, rounded up: a quote is never below what is lost."""
    minutes = max(math.ceil(seconds / 60), 1)
    if minutes < 120:
        return f"{minutes} min"
    hours = math.ceil(minutes / 60)
    return f"{hours} hours" if hours < 72 else f"{math.ceil(hours / 24)} days"


def name_taken(replica: Replica) -> Taken:
    """Return how the standby names a guest to its home."""
    return Taken(
        guest=replica.guest,
        uuid=replica.uuid,
        turn=replica.turn,
        at=replica.at,
        is_after_loss=replica.is_after_loss,
        since=replica.switched_at,
    )


def is_done(replica: Replica) -> bool:
    """Tell whether a switch of a guest is complete."""
    return replica.state == TAKEN and replica.stage == SERVED


def format_continuation(replica: Replica) -> str:
    """Return the command that continues a switch, or a way back."""
    if replica.state == RETURNING:
        return advise(f"kvmha site back {replica.guest}")
    return advise(f"kvmha site switch {replica.guest} {'--lost' if replica.is_after_loss else ''}")
