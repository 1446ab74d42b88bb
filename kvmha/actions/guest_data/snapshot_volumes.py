"""Snapshots of guests as thin volumes of one node. Their tags say all about them: there is no other state."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvmha.host import Host
from kvmha.policy.backups.disk_snapshots import DiskSnapshot
from kvmha.record import Record
from kvmha.tools.block import lvm
from kvmha.tools.block.lvm import ThinVolume

FORMAT = "kvmha-snapshot-1"
"""The tag of our volumes, with the version of the other tags."""

COMPLETE = "complete"
FROZEN = "frozen"


class StoredSnapshot(Record):
    """A snapshot with its volumes, by target."""

    snapshot: DiskSnapshot
    volumes: dict[str, ThinVolume]
    image: str = ""
    """The first disk of its part within images; empty if it has none."""


def find_snapshots(host: Host, guest: str = "") -> dict[str, StoredSnapshot]:
    """Return a node's snapshots of a guest, or of all, by id. Raises CommandError."""
    by_id: dict[str, StoredSnapshot] = {}
    for volume in lvm.query_thin_volumes(host):
        tags = dict(tag.partition("=")[::2] for tag in volume.tags)
        if FORMAT not in tags or guest not in ("", tags.get("guest")):
            continue
        try:
            snapshot = _parse_tags(tags)
            target = tags["target"]
        except (KeyError, ValueError):
            # Somebody has changed its tags: it is no longer ours.
            continue
        volumes = {**(by_id[snapshot.id].volumes if snapshot.id in by_id else {}), target: volume}
        is_complete = COMPLETE in tags and volumes.keys() == snapshot.disks.keys()
        by_id[snapshot.id] = StoredSnapshot(
            snapshot=snapshot.replace(is_complete=is_complete), volumes=volumes, image=tags.get("image", "")
        )
    return by_id


def _parse_tags(tags: Mapping[str, str]) -> DiskSnapshot:
    disks = {name.removeprefix("size."): int(size) for name, size in tags.items() if name.startswith("size.")}
    return DiskSnapshot(
        id=tags["id"], guest=tags["guest"], at=int(tags["at"]), kind=tags["kind"], disks=disks, is_frozen=FROZEN in tags
    )


def create_volumes(host: Host, snapshot: DiskSnapshot, origins: Mapping[str, ThinVolume], image: str = "") -> None:
    """Make the volumes of a snapshot, which is incomplete until ``mark_complete``. Raises CommandError."""
    tags = [FORMAT, f"id={snapshot.id}", f"guest={snapshot.guest}", f"at={int(snapshot.at)}", f"kind={snapshot.kind}"]
    tags += [f"size.{target}={size}" for target, size in snapshot.disks.items()]
    tags += [f"image={image}"] if image else []
    for target, origin in origins.items():
        lvm.create_snapshot(host, origin.name, _volume_name(origin, snapshot), [*tags, f"target={target}"])


def mark_complete(host: Host, snapshot: DiskSnapshot, origins: Mapping[str, ThinVolume]) -> None:
    """Mark that a snapshot can be used. Raises CommandError."""
    names = [_volume_name(origin, snapshot) for origin in origins.values()]
    lvm.add_tags(host, names, [COMPLETE, FROZEN] if snapshot.is_frozen else [COMPLETE])


def _volume_name(origin: ThinVolume, snapshot: DiskSnapshot) -> str:
    return f"{origin.name}-kvmha-{snapshot.id}"


def remove_snapshots(host: Host, snapshots: Iterable[StoredSnapshot]) -> None:
    """Remove the volumes of snapshots. Raises CommandError."""
    names = [volume.name for stored in snapshots for volume in stored.volumes.values()]
    if names:
        lvm.remove_volumes(host, names)


def remove_by_id(host: Host, snapshot_id: str) -> None:
    """Remove a snapshot, if the node has it. Raises CommandError."""
    remove_snapshots(host, filter(None, [find_snapshots(host).get(snapshot_id)]))
