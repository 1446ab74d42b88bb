"""Follow the resynchronisation of a resource."""

from __future__ import annotations

import math
from collections.abc import Callable

from kvmha.host import Host
from kvmha.policy.drbd import resync_progress
from kvmha.policy.drbd.replica import CONNECTED, STANDALONE, Replica
from kvmha.policy.drbd.resync_progress import ResyncProgress, ResyncSample
from kvmha.policy.values.formats import format_duration
from kvmha.record import Record
from kvmha.resources.drbd.local_replica import not_up_error
from kvmha.tools import drbd
from kvmha.tools.drbd import proc

OnProgress = Callable[[str, str, ResyncProgress], None]
"""Takes the resource's name, what DRBD is doing, and how far that is."""

POLL_S = 1.0
"""Seconds between two queries."""

ABSENCE_LIMIT_S = 60.0
"""Seconds for a lost connection to return."""


class ResyncEnd(Record):
    """Why a resynchronisation is not followed any further."""

    is_in_sync: bool
    message: str


def check_up(host: Host, resource: str) -> None:
    """Raise UserError for a resource that is not up on this node."""
    if drbd.replica(host, resource) is None:
        raise not_up_error(host, resource)


def follow(host: Host, resource: str, on_progress: OnProgress, *, timeout: float = math.inf) -> ResyncEnd | None:
    """Report the progress until all replicas are up to date, or cannot get there; None after the timeout."""
    samples: tuple[ResyncSample, ...] = ()
    away_since = None
    for _ in host.poll(timeout, POLL_S):
        replica = drbd.replica(host, resource, statistics=True)
        now = host.now()
        if replica is None or any(peer.connection == STANDALONE for peer in replica.peers):
            reason = "it is down" if replica is None else "StandAlone"
            return ResyncEnd(is_in_sync=False, message=f"{resource}: cannot continue: {reason}")
        samples = resync_progress.keep_recent(samples, ResyncSample(at=now, remaining_kib=remaining_kib(host, replica)))
        progress = resync_progress.measure_resync(samples, total_kib=size_kib(replica))
        on_progress(resource, describe_activity(replica), progress)
        if is_in_sync(replica):
            return ResyncEnd(is_in_sync=True, message=f"{resource}: up to date on all nodes")
        is_connected = all(peer.connection == CONNECTED for peer in replica.peers)
        away_since = None if is_connected else (away_since if away_since is not None else now)
        if away_since is not None and now - away_since > ABSENCE_LIMIT_S:
            message = f"{resource}: a peer has been disconnected for {format_duration(now - away_since)}"
            return ResyncEnd(is_in_sync=False, message=message)
    return None


def is_in_sync(replica: Replica) -> bool:
    """Tell whether all replicas are connected and up to date."""
    return (replica.is_up_to_date or replica.is_client) and all(
        peer.is_up_to_date or peer.is_client for peer in replica.peers
    )


def remaining_kib(host: Host, replica: Replica) -> float:
    """Return what remains to be synchronised, or verified."""
    transfers = proc.read(host)
    minors = {volume.number: volume.minor for volume in replica.volumes}
    sizes = {volume.number: volume.size_kib or 0 for volume in replica.volumes}
    remaining = 0.0
    for peer in replica.peers:
        for volume in peer.volumes:
            at = transfers.get(minors.get(volume.number, -1))
            if at is not None:
                remaining += at.remaining_kib
            elif volume.replication.startswith("Verify") and volume.percent_done is not None:
                remaining += sizes.get(volume.number, 0) * (1 - volume.percent_done / 100)
            else:
                remaining += volume.out_of_sync_kib or 0
    return remaining


def size_kib(replica: Replica) -> float | None:
    """Return the size of all volumes, once for each peer; None if it is not known."""
    sizes = [volume.size_kib for volume in replica.volumes]
    if not sizes or any(size is None for size in sizes):
        return None
    return float(sum(size or 0 for size in sizes) * max(len(replica.peers), 1))


def describe_activity(replica: Replica) -> str:
    """Return the state of the replication, in DRBD's words."""
    states = {volume.replication for peer in replica.peers for volume in peer.volumes}
    away = {peer.connection for peer in replica.peers if peer.connection != CONNECTED}
    return ", ".join(sorted(states - {"Established", "Off"} or away or states or {"Off"}))
