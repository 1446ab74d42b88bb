"""The store's table of kvmha's blocks of cluster properties. Pacemaker ignores them, and pcs and crmsh keep them.

What stands there is the same for all nodes, and is written in one transaction with what it describes.
``tools.pacemaker.cib.own_properties`` reads and writes them. Rows may share a block.
"""

from __future__ import annotations

from kvmha.remedy import advise
from kvmha.store.row import COMPACT, REFUSE, SORTED, TEXT, Row

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import TypeVar

    T = TypeVar("T")


class Block(Row):
    """Properties of one kind; the place is the id of their block."""

    name: str = ""
    """Of its property, if that is not the block's id. After a hyphen at its end follows a key."""
    json_options: Mapping[str, object] = COMPACT
    is_agents: bool = False
    """Whether agents write there too: they find a property by an id that is its name."""

    def name_of(self, key: str = "") -> str:
        """Return the name of a property."""
        return (self.name or self.place) + key

    def find(self, values: Mapping[str, str], decode: Callable[..., T], key: str = "") -> T | None:
        """Return the value of a property among those of the block, as ``load`` does; None if it is not there."""
        name = self.name_of(key)
        return self.load(values[name], decode, subject=name) if name in values else None

    def list_texts(self, values: Mapping[str, str]) -> dict[str, str]:
        """Return this row's texts by key."""
        return {name.removeprefix(self.name): text for name, text in values.items() if name.startswith(self.name)}

    def find_all(self, values: Mapping[str, str], decode: Callable[..., T]) -> dict[str, T]:
        """Return this row's values by key."""
        return {key: value for key in self.list_texts(values) if (value := self.find(values, decode, key)) is not None}


# Packed together, as a message between Pacemaker's daemons has 128 KiB at most before 3.0.1: some 120 single ones.
DEFINITIONS = Block(
    place="kvmha-guests",
    content="the guests' definitions",
    record="dict",
    format=1,
    unreadable=REFUSE,
    json_options=SORTED,
    zlib_level=9,
)
# Cluster reports mask properties of such names, and cannot look into packed ones.
PASSWORDS = DEFINITIONS.replace(
    name="passwd-", content="passwords of a guest's screens", format=0, zlib_level=0, is_secret=True
)
DESCRIPTION = Block(
    place="kvmha-description",
    content="`cluster.yaml` without its passwords",
    record="dict",
    format=1,
    unreadable=REFUSE,
    remedy=advise("kvmha cluster apply cluster.yaml", "writes it again", blanks=["cluster.yaml"]),
    json_options={},
    zlib_level=9,
)
APPLIED = Block(
    place="kvmha-applied", content="digests of what was applied", record="dict", json_options=SORTED, zlib_level=9
)

# Guests.
PLACES = Block(
    place="kvmha-places",
    name="kvmha-places-",
    content="where a guest has last written its disks",
    record="DiskRecord",
    format=1,
    format_key="version",
    json_options=SORTED,
    is_agents=True,
)
FIRMWARE = PLACES.replace(
    place="kvmha-firmware",
    name="kvmha-firmware-",
    content="which nodes have its newest UEFI variables and TPM",
    record="FirmwareRecord",
    # Whatever fits is read: without a record, a guest may start from an old copy.
    migrate=lambda values: {**values, "version": 1},
)
GENIDS = Block(place="kvmha-genids", name="kvmha-genid-", content="what replaces a generation id", record=TEXT)
ANSWERED = Block(place="kvmha-answered", name="kvmha-answered-", content="probes that have answered", record=TEXT)
UNDO_SNAPSHOTS = Block(
    place="kvmha-undo-snapshots", name="kvmha-undo-snapshots-", content="a last restore: `AT NODE`", record=TEXT
)
REMOVED_SNAPSHOTS = Block(
    place="kvmha-removed-snapshots", name="kvmha-removed-snapshots-", content="what a node is to delete", record=TEXT
)

# Disks and images.
DISKS = Block(
    place="kvmha-disks",
    name="kvmha-disk-",
    content="a disk of a pool",
    record="PoolDisk",
    format=1,
    unreadable=REFUSE,
    remedy="copy the entry back from an earlier CIB in /var/lib/pacemaker/cib",
    omits_empty=True,
)
DELETED_MINOR = Block(place="kvmha-deleted-minor-1", content="the highest DRBD minor of a deleted disk", record=TEXT)
OPEN_DISKS = Block(place="kvmha-open-disks", name="kvmha-open-disk-", content="a removed disk that QEMU has open")
COMPARISONS = Block(
    place="kvmha-comparisons",
    name="kvmha-compared-",
    content="the last comparison of replicas",
    record="ReplicaComparison",
    omits_empty=True,
)
IMAGES = Block(
    place="kvmha-images",
    name="kvmha-image-",
    content="an image",
    record="Image",
    format=1,
    unreadable=REFUSE,
    remedy="delete that cluster property with crm_attribute, then add the image again",
)
REMOVED_IMAGES = REMOVED_SNAPSHOTS.replace(place="kvmha-removed-images", name="kvmha-removed-images-")

# Backups, and the second site.
BACKUPS = Block(
    place="kvmha-backups",
    name="kvmha-backup-",
    content="a guest's last backup",
    record="BackupRecord",
    format=1,
    format_key="version",
)
PROOFS = BACKUPS.replace(name="kvmha-proof-", content="its last proof", record="ProofRecord")
UPKEEP = BACKUPS.replace(name="kvmha-upkeep", content="the maintenance of the repositories", record="UpkeepRecord")
REPLICAS = Block(
    place="kvmha-site",
    name="kvmha-replica-",
    content="a standby's replica of a guest",
    record="Replica",
    format=1,
    unreadable=REFUSE,
    omits_empty=True,
)
MOVED_REPLICAS = REPLICAS.replace(name="kvmha-moved-", content="one whose guest has moved for good")
PULL = REPLICAS.replace(name="kvmha-pull", content="its last pull", record="Pull")
ABSENCES = REPLICAS.replace(
    place="kvmha-absences", name="kvmha-absence-", content="a guest's switch to the standby", record="Absence"
)

# Commands that are under way.
UPDATE = Block(
    place="kvmha-update",
    content="the last update of the nodes",
    record="UpdateRun",
    format=1,
    unreadable=REFUSE,
    zlib_level=9,
)
BALANCE = Block(
    place="kvmha-balance",
    content="the last moves of `balance`",
    record="list",
    unreadable=REFUSE,
    remedy="delete this history: " + advise("crm_attribute --delete --name kvmha-balance"),
)
RENAMES = Block(place="kvmha-renames", name="kvmha-renames-", content="an unfinished rename: `OLD AT`", record=TEXT)

ALL = (
    *(DEFINITIONS, PASSWORDS, DESCRIPTION, APPLIED),
    *(PLACES, FIRMWARE, GENIDS, ANSWERED, UNDO_SNAPSHOTS, REMOVED_SNAPSHOTS),
    *(DISKS, DELETED_MINOR, OPEN_DISKS, COMPARISONS, IMAGES, REMOVED_IMAGES),
    *(BACKUPS, PROOFS, UPKEEP, REPLICAS, MOVED_REPLICAS, PULL, ABSENCES),
    *(UPDATE, BALANCE, RENAMES),
)

# By their ids, so that a guest's stop does not reach the whole table.
COPIED = (
    *("kvmha-absences", "kvmha-answered", "kvmha-applied", "kvmha-backups", "kvmha-comparisons"),
    *("kvmha-deleted-minor-1", "kvmha-description", "kvmha-disks", "kvmha-firmware", "kvmha-genids", "kvmha-images"),
    *("kvmha-open-disks", "kvmha-places", "kvmha-removed-snapshots", "kvmha-site", "kvmha-undo-snapshots"),
)
"""The blocks that each node keeps beside its copy of the definitions, and that are put back after a loss."""
