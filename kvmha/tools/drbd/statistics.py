"""What DRBD counts of a resource's disks and connections, the same for 8.4 and for DRBD 9. Sizes are KiB."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from kvmha.host import Host
from kvmha.record import Record
from kvmha.tools.drbd import LOADED, TIMEOUT, events_argv, parse_objects

if TYPE_CHECKING:
    from kvmha.policy.drbd.replica import DiskState, DrbdRole

VOLUME_COUNTERS = ("written", "read", "al-writes", "bm-writes", "upper-pending", "lower-pending")
PEER_COUNTERS = ("received", "sent", "pending", "unacked")


class VolumeStatistics(Record):
    """A disk of this node; ``counters`` has those of VOLUME_COUNTERS that DRBD tells."""

    resource: str
    volume: str
    role: DrbdRole
    disk: DiskState
    has_quorum: bool
    counters: Mapping[str, int]


class PeerStatistics(Record):
    """A disk of a peer; ``counters`` has those of PEER_COUNTERS that DRBD tells."""

    resource: str
    peer_id: str
    volume: str
    role: DrbdRole
    disk: DiskState
    in_sync_percent: float
    counters: Mapping[str, int]


def parse(text: str) -> tuple[tuple[VolumeStatistics, ...], tuple[PeerStatistics, ...]]:
    """Read the answer of ``drbdsetup events2 --now --statistics``."""
    objects = parse_objects(text)
    roles = {fields["name"]: fields.get("role", "") for kind, fields in objects if kind == "resource"}
    peer_roles = {
        (fields["name"], fields.get("peer-node-id", "")): fields.get("role", "Unknown")
        for kind, fields in objects
        if kind == "connection"
    }
    sizes = {
        (fields["name"], fields.get("volume", "")): _number(fields, "size")
        for kind, fields in objects
        if kind == "device"
    }
    volumes = tuple(
        VolumeStatistics(
            resource=fields["name"],
            volume=fields.get("volume", ""),
            role=roles.get(fields["name"], ""),
            disk=fields.get("disk", ""),
            # 8.4 has no quorum, and nothing waits for one there.
            has_quorum=fields.get("quorum", "yes") == "yes",
            counters=_counters(fields, VOLUME_COUNTERS),
        )
        for kind, fields in objects
        if kind == "device"
    )
    peers = tuple(
        PeerStatistics(
            resource=fields["name"],
            peer_id=fields.get("peer-node-id", ""),
            volume=fields.get("volume", ""),
            role=peer_roles.get((fields["name"], fields.get("peer-node-id", "")), "Unknown"),
            disk=fields.get("peer-disk", ""),
            in_sync_percent=_in_sync_percent(
                _number(fields, "out-of-sync"), sizes.get((fields["name"], fields.get("volume", "")), 0)
            ),
            counters=_counters(fields, PEER_COUNTERS),
        )
        for kind, fields in objects
        if kind == "peer-device"
    )
    return volumes, peers


def query(host: Host) -> tuple[tuple[VolumeStatistics, ...], tuple[PeerStatistics, ...]]:
    """Return what this node's DRBD counts, nothing where its module is not loaded. Raises CommandError."""
    if not host.exists(LOADED):
        return (), ()
    return parse(host.run(*events_argv(statistics=True), timeout=TIMEOUT).out)


def _counters(fields: Mapping[str, str], names: tuple[str, ...]) -> dict[str, int]:
    return {name: int(fields[name]) for name in names if fields.get(name, "").isdigit()}


def _number(fields: Mapping[str, str], name: str) -> int:
    value = fields.get(name, "")
    return int(value) if value.isdigit() else 0


def _in_sync_percent(out_of_sync_kib: int, size_kib: int) -> float:
    if not out_of_sync_kib:
        return 100.0
    # A disk that is not attached has no size.
    return 100.0 * (1 - out_of_sync_kib / size_kib) if size_kib else 0.0
