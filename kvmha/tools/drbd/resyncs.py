"""The resynchronisations that this node takes part in, and the option that makes one wait for another."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools import drbd

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.policy.drbd.replica import ReplicationState

SENDING: tuple[ReplicationState, ...] = ("SyncSource", "PausedSyncS")
RECEIVING: tuple[ReplicationState, ...] = ("SyncTarget", "PausedSyncT")

NO_MINOR = -1
"""The value of resync-after for a device that waits for none."""


class Resync(Record):
    """One device that catches up with a peer, or a peer with it."""

    resource: str
    minor: int
    peer: str
    is_target: bool
    is_paused: bool
    remaining_kib: int
    paused_by: str = ""
    """``user`` after pause-sync on this node, ``peer`` after that on the other one; empty for resync-after."""


def query(host: Host) -> list[Resync]:
    """Return those that run or wait. Raises CommandError."""
    if not host.may_exist(drbd.LOADED):
        return []
    replicas = drbd.parse_events(host.run(*drbd.events_argv(statistics=True), timeout=drbd.TIMEOUT).out)
    return [
        Resync(
            resource=replica.resource,
            minor=own.minor,
            peer=peer.name,
            is_target=volume.replication in RECEIVING,
            is_paused=volume.replication.startswith("Paused"),
            remaining_kib=volume.out_of_sync_kib or 0,
            paused_by=_find_pauser(volume.resync_suspended),
        )
        for replica in replicas
        for own in replica.volumes
        for peer in replica.peers
        for volume in peer.volumes
        if volume.number == own.number and volume.replication in (*SENDING, *RECEIVING)
    ]


def _find_pauser(resync_suspended: str) -> str:
    causes = resync_suspended.split(",")
    return "" if "dependency" in causes else next((cause for cause in ("user", "peer") if cause in causes), "")


def count_copied_kib(before: Iterable[Resync], after: Iterable[Resync]) -> int:
    """Return how much was copied between two queries."""
    left = {(each.minor, each.peer): each.remaining_kib for each in after}
    return sum(max(each.remaining_kib - left.get((each.minor, each.peer), 0), 0) for each in before)


def has_order(host: Host, resource: str) -> bool:
    """Tell whether a resource has the option resync-after in the kernel. Raises CommandError."""
    options = host.run(*drbd.show_argv(resource), timeout=drbd.TIMEOUT).out
    return drbd.parse_option(options, "resync-after") not in ("", str(NO_MINOR))


def order_argv(minor: int, after: int) -> tuple[str, ...]:
    """Have a device wait for another one, and for all that this waits for, until it is adjusted or attached again."""
    return ("drbdsetup", "disk-options", str(minor), f"--resync-after={after}")
