"""One node's replica of a DRBD resource, and its health.

DRBD describes a replica by four kinds of state. The node has a *role*: Primary (promoted, it can be written) or
Secondary. Each volume has a *disk state*: UpToDate; Consistent, if it is whole but not known to be the newest;
Outdated, if it is whole but old; Inconsistent, during a resynchronisation; or Diskless. Each peer has a *connection
state*: Connected; Connecting, while DRBD waits for it; or StandAlone, if DRBD no longer tries. Each volume of a peer
has a *replication state*: Off, Established, or a step of a resynchronisation or verification. The rest are transitions.

``judge_health`` makes one of three levels of them. FAILED: the replica is promoted and cannot serve I/O. REDUCED: it
lacks a disk, a peer or quorum, or is being synchronised. WELL: neither.

Invariant: a replica is called well only if every word that DRBD says of it is one of the healthy ones. A word that is
not known here, such as one of a later version, counts as reduced and never as well.
"""

from __future__ import annotations

from kvmha import DUAL_PRIMARY_MARKS
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    # The words of DRBD's drbd_strings.c; empty where an answer lacks the field. A parser keeps any other word too.
    DrbdRole = Literal["Primary", "Secondary", "Unknown", ""]
    DiskState = Literal[
        "Diskless",
        "Attaching",
        "Detaching",
        "Failed",
        "Negotiating",
        "Inconsistent",
        "Outdated",
        "DUnknown",
        "Consistent",
        "UpToDate",
        "",
    ]
    ConnectionState = Literal[
        "StandAlone",
        "Disconnecting",
        "Unconnected",
        "Timeout",
        "BrokenPipe",
        "NetworkFailure",
        "ProtocolError",
        "TearDown",
        "Connecting",
        "Connected",
        "Unconfigured",
        "",
    ]
    """Unconfigured is kvmha's word for a peer that only the configuration has."""
    ReplicationState = Literal[
        "Off",
        "Established",
        "StartingSyncS",
        "StartingSyncT",
        "WFBitMapS",
        "WFBitMapT",
        "WFSyncUUID",
        "SyncSource",
        "SyncTarget",
        "VerifyS",
        "VerifyT",
        "PausedSyncS",
        "PausedSyncT",
        "Ahead",
        "Behind",
    ]
    HealthLevel = Literal["well", "reduced", "failed"]

# DRBD's own words for the promoted and the unpromoted role.
PRIMARY: Final = "Primary"
SECONDARY: Final = "Secondary"

UP_TO_DATE: Final = "UpToDate"
CONSISTENT: Final = "Consistent"
OUTDATED: Final = "Outdated"
INCONSISTENT: Final = "Inconsistent"
DISKLESS: Final = "Diskless"
UNKNOWN: Final = "DUnknown"
DISK_PASSING: tuple[DiskState, ...] = ("Attaching", "Detaching", "Negotiating")
"""States of a disk that say nothing yet of its data."""
DISK_LOST: tuple[DiskState, ...] = (DISKLESS, "Failed", "Detaching")
"""States in which a replica has no disk of its own any more."""
DISK_OLDER: tuple[DiskState, ...] = (OUTDATED, INCONSISTENT)
"""States that DRBD gives a disk only if another one is known to be newer."""

CONNECTED: Final = "Connected"
STANDALONE: Final = "StandAlone"
IN_STEP: tuple[ReplicationState, ...] = ("Established", "VerifyS", "VerifyT")
"""States of a replication that copies every write; the last two compare the disks beside it."""
RESYNC_STARTING: tuple[ReplicationState, ...] = (
    "WFBitMapS",
    "WFBitMapT",
    "WFSyncUUID",
    "StartingSyncS",
    "StartingSyncT",
)
"""States before a resynchronisation, in which either side may still refuse it."""

WELL: Final = "well"
REDUCED: Final = "reduced"
FAILED: Final = "failed"


def dual_primary_mark(resource: str) -> str:
    """Return the path that exists while this node allows two primaries of a resource, as during a live migration.

    It goes with the boot, and so does the setting in the kernel.
    """
    return f"{DUAL_PRIMARY_MARKS}/{resource.replace('/', '_')}"


class Volume(Record):
    """One device of a resource."""

    number: int
    minor: int
    disk: DiskState
    is_client: bool = False
    """It has no disk here because the configuration gives it none (DRBD 9)."""
    is_open: bool | None = None
    """None: DRBD 8.4 does not tell."""
    has_quorum: bool | None = None
    """None: DRBD 8.4 knows no quorum. True also where none is configured."""
    size_kib: int | None = None
    """Told with statistics only."""
    lower_pending: int = 0
    """The requests that the disk below has not answered yet; told with statistics only."""


class PeerVolume(Record):
    """The same device on a peer, as this node sees it."""

    number: int
    replication: ReplicationState = "Off"
    disk: DiskState = UNKNOWN
    is_client: bool = False
    resync_suspended: str = "no"
    out_of_sync_kib: int | None = None
    """What the two sides do not have in common, as far as this node knows; told with statistics only."""
    percent_done: float | None = None
    """Of a resynchronisation or a verification that runs."""


class Peer(Record):
    """The connection to one other node."""

    name: str
    """The node's name in DRBD's configuration; ``peer`` where 8.4 has not been told one."""
    connection: ConnectionState
    role: DrbdRole = "Unknown"
    volumes: tuple[PeerVolume, ...] = ()

    @property
    def agrees(self) -> bool:
        """Tell whether both sides have compared what they hold, and know of each other since."""
        return (
            self.connection == CONNECTED
            and bool(self.volumes)
            and all(volume.disk not in (UNKNOWN, *DISK_PASSING) for volume in self.volumes)
            and all(volume.replication not in RESYNC_STARTING for volume in self.volumes)
        )

    @property
    def is_client(self) -> bool:
        """Tell whether the peer has no disk by intention, and so no data of its own."""
        return bool(self.volumes) and all(volume.is_client for volume in self.volumes)

    @property
    def is_up_to_date(self) -> bool:
        """Tell whether all data of the peer are current, and within reach."""
        return self.agrees and all(volume.disk == UP_TO_DATE for volume in self.volumes)


class Replica(Record):
    """This node's side of a DRBD resource."""

    resource: str
    role: DrbdRole
    suspended: str = "no"
    """Why no I/O is done: DRBD's words ``user``, ``no-data``, ``fencing``, ``quorum``, joined by commas."""
    fails_io: bool = False
    """All I/O fails, because the device was demoted by force while it was open (DRBD 9)."""
    may_promote: bool | None = None
    """DRBD 9's own word for whether it could be promoted now; None where 8.4 does not tell."""
    promotion_score: int | None = None
    """DRBD 9's own figure, 0 for a replica that could not be promoted; None where 8.4 does not tell."""
    volumes: tuple[Volume, ...] = ()
    peers: tuple[Peer, ...] = ()

    @property
    def minors(self) -> tuple[int, ...]:
        """The minor numbers of its devices."""
        return tuple(volume.minor for volume in self.volumes)

    @property
    def is_promoted(self) -> bool:
        """Tell whether the devices can be written here."""
        return self.role == PRIMARY

    @property
    def waits_for_fencing(self) -> bool:
        """Tell whether it is promoted, and holds all I/O until a lost peer is fenced."""
        return self.is_promoted and "fencing" in self.suspended

    @property
    def is_up_to_date(self) -> bool:
        """Tell whether all data are current, and on this node's own disks."""
        return bool(self.volumes) and all(volume.disk == UP_TO_DATE for volume in self.volumes)

    @property
    def lacks_disk(self) -> bool:
        """Tell whether a disk of this node has been detached, as after an error."""
        return any(volume.disk == DISKLESS and not volume.is_client for volume in self.volumes)

    @property
    def is_client(self) -> bool:
        """Tell whether this node has no disk by intention."""
        return bool(self.volumes) and all(volume.is_client for volume in self.volumes)


class Health(Record):
    """How well a replica runs, and in what it falls short."""

    level: HealthLevel
    """One of WELL, REDUCED and FAILED."""
    reasons: tuple[str, ...] = ()


def judge_health(replica: Replica, *, suspended_for: float, patience: float, split: tuple[str, ...] = ()) -> Health:
    """Judge a replica; ``suspended_for`` seconds its I/O has been suspended, of which ``patience`` are let pass;
    ``split`` are the peers that DRBD has found to have been written apart from it.

    I/O that waits for a fencing is no failure, however long it waits.
    """
    failed = _failures(replica, suspended_for, patience) if replica.is_promoted else []
    if failed:
        return Health(level=FAILED, reasons=tuple(failed))
    reduced = [reason for peer in replica.peers if peer.name in split for reason in _split_brain_reasons(peer)]
    reduced += _own_shortfalls(replica)
    reduced += [reason for peer in replica.peers if peer.name not in split for reason in _peer_shortfalls(peer)]
    return Health(level=REDUCED if reduced else WELL, reasons=tuple(reduced))


def _failures(replica: Replica, suspended_for: float, patience: float) -> list[str]:
    if replica.fails_io:
        return ["all I/O fails since it was demoted by force"]
    if replica.waits_for_fencing:
        return []
    if replica.suspended != "no":
        # What is suspended waits for something, such as a peer with the data, and does not fail.
        sentence = f"its I/O has been suspended for {suspended_for:.0f} s ({replica.suspended})"
        return [sentence] if suspended_for >= patience else []
    failures = []
    for volume in replica.volumes:
        if volume.has_quorum is False:
            failures.append(f"volume {volume.number} has no quorum, and its I/O fails")
        elif volume.disk != UP_TO_DATE and not _has_current_peer(replica, volume.number):
            failures.append(f"volume {volume.number} is {volume.disk}, and no peer has its data")
    return failures


def _has_current_peer(replica: Replica, number: int) -> bool:
    """Tell whether a peer within reach has current data of a volume."""
    return any(
        volume.number == number and volume.disk == UP_TO_DATE
        for peer in replica.peers
        if peer.connection == CONNECTED
        for volume in peer.volumes
    )


def _own_shortfalls(replica: Replica) -> list[str]:
    shortfalls = []
    if replica.suspended != "no":
        shortfalls.append(f"I/O is suspended ({replica.suspended})")
    if replica.fails_io:
        shortfalls.append("all I/O fails since it was demoted by force")
    for volume in replica.volumes:
        if volume.has_quorum is False:
            shortfalls.append(f"volume {volume.number} has no quorum")
        if volume.disk == DISKLESS and volume.is_client:
            continue
        if volume.disk != UP_TO_DATE:
            shortfalls.append(f"the disk of volume {volume.number} is {volume.disk}")
    return shortfalls


def _split_brain_reasons(peer: Peer) -> list[str]:
    return [f"split brain with {peer.name} ({peer.connection}): both were written since they parted (kvmha drbd heal)"]


def _peer_shortfalls(peer: Peer) -> list[str]:
    if peer.connection == STANDALONE:
        return [f"{peer.name} is cut off (StandAlone): split brain, or disconnected by hand"]
    if peer.connection != CONNECTED:
        return [f"{peer.name} is not connected ({peer.connection})"]
    shortfalls = []
    for volume in peer.volumes:
        is_current = volume.disk == UP_TO_DATE or volume.is_client
        if volume.replication in IN_STEP and is_current:
            continue
        details: list[str] = [volume.replication] if volume.replication not in IN_STEP else []
        if volume.percent_done is not None:
            details.append(f"{volume.percent_done:.1f} % done")
        if volume.resync_suspended != "no":
            details.append(f"paused ({volume.resync_suspended})")
        details += [] if is_current else [f"its disk is {volume.disk}"]
        shortfalls.append(f"{peer.name}, volume {volume.number}: {', '.join(details)}")
    return shortfalls
