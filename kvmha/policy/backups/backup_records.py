"""What the cluster keeps of backups: by guest the last one, the last failure, and the last proof.

The repository has the backups themselves. These records are for who may not wait for it: the status, drills, metrics.
Invariant: a record that cannot be read, or is of another version, says nothing.
"""

from __future__ import annotations

from kvmha.policy.values.units import CLOCK_AHEAD_S
from kvmha.record import Record, plain
from kvmha.store.blocks import BACKUPS, PROOFS, UPKEEP

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Final, Literal

    ProofState = Literal["answers", "booted", "unknown", "failed"]


SAID_LIMIT = 160

# What a proof found: the guest's service or agent answered; it started and no more can be seen; nothing either way;
# it did not start.
ANSWERS: Final = "answers"
BOOTED: Final = "booted"
UNKNOWN: Final = "unknown"
FAILED: Final = "failed"


class BackupRecord(Record):
    """The last backup of a guest, and why a later one failed. Times are seconds since the epoch, 0 for never."""

    at: float = 0.0
    """The point in time of its disks."""
    id: str = ""
    """restic's id of it."""
    node: str = ""
    seconds: float = 0.0
    """How long it took."""
    is_frozen: bool = False
    """The file systems were frozen by the guest agent; otherwise it is like a disk after a power cut."""
    failed_at: float = 0.0
    failure: str = ""
    warning: str = ""
    """What looked wrong when it was made."""
    failed_on: str = ""
    """The node of the last failure."""
    was_stopped: bool = False
    """The guest did not run when it was made."""
    stopped_as: tuple[str, ...] = ()
    """Words for the state of that guest, by which a later start shows; none once it is known to have changed."""


class ProofRecord(Record):
    """The last start of a guest from its backup."""

    at: float
    id: str
    """restic's id of the backup."""
    state: ProofState
    seconds: float = 0.0
    """How long it took until it answered."""
    said: str = ""
    """Why it failed, or what did not answer although it passed."""
    service: str = ""
    """The probe of its service, if that answered."""

    @property
    def has_passed(self) -> bool:
        """Whether the guest started."""
        return self.state in (ANSWERS, BOOTED)

    @property
    def has_failed(self) -> bool:
        """Whether the guest is known not to have started."""
        return not self.has_passed and self.state != UNKNOWN


class UpkeepRecord(Record):
    """When the repositories were last looked after; seconds since the epoch, 0 for never."""

    copied_at: float = 0.0
    """When the second repository got its last copies."""
    pruned_at: float = 0.0
    """When old backups were last removed."""
    offsite_pruned_at: float = 0.0
    """The same in the second repository."""
    verified_at: float = 0.0
    """When a part of the data was last read, and compared with its checksums."""
    verified_parts: int = 0
    """How many parts were found whole so far; it tells which is next."""
    damage: str = ""
    """What was wrong with the last one."""
    offsite_verified_at: float = 0.0
    offsite_verified_parts: int = 0
    offsite_damage: str = ""
    first_at: float = 0.0
    """Since when there are backups: what was never done is late from then on."""
    failed_at: float = 0.0
    failure: str = ""
    creating_at: float = 0.0
    """When a node began to make a repository; 0 once it has."""
    proving_at: float = 0.0
    """When a node began to start a guest from its backup by itself; 0 once that is over."""


def is_past(at: float, now: float) -> bool:
    """Tell whether a moment is not in the future, by more than clocks may differ."""
    return at <= now + CLOCK_AHEAD_S


def format_record(record: BackupRecord | ProofRecord | UpkeepRecord) -> str:
    """Return a record as the text that the cluster keeps, which is ASCII."""
    values = {
        name: round(value, 1) if isinstance(value, float) else value[:SAID_LIMIT] if isinstance(value, str) else value
        for name, value in plain(record).items()
    }
    return BACKUPS.render(values)


def parse_upkeep(properties: Mapping[str, str]) -> UpkeepRecord:
    """Return the record of the repositories' maintenance, from the properties of the block."""
    return UPKEEP.find(properties, UpkeepRecord) or UpkeepRecord()


def parse_records(properties: Mapping[str, str]) -> tuple[dict[str, BackupRecord], dict[str, ProofRecord]]:
    """Return the last backups and the last proofs by guest, from the properties of the block."""
    return BACKUPS.find_all(properties, BackupRecord), PROOFS.find_all(properties, ProofRecord)
