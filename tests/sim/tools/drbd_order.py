"""DRBD's option resync-after: which resynchronisations wait (_drbd_may_sync_now in drbd_worker.c)."""

from __future__ import annotations

from tests.sim.programs import Exit

OPTION = "resync-after"

PAUSED = {"SyncSource": "PausedSyncS", "SyncTarget": "PausedSyncT"}


def _walk(module, minor):
    """Yield the device of that number, and those that it waits for."""
    devices = {str(each.minor): each for each in module.replicas.values()}
    while minor in devices:
        yield devices[minor]
        minor = devices[minor].disk_options.get(OPTION)


def set_order(replica, minor):
    if not replica.lower:
        raise Exit(10, f"{replica.minor}: Failure: (138) Device does not have a disk-config")
    if replica in _walk(replica.module, minor):
        raise Exit(10, f"{replica.minor}: Failure: (133) This would cause a resync-after dependency cycle")
    replica.change(disk_options={**replica.disk_options, OPTION: minor})


def _waits(replica):
    earlier = _walk(replica.module, replica.disk_options.get(OPTION))
    return any(each.replication in (*PAUSED, "VerifyS", "VerifyT") for each in earlier)


def is_paused(replica):
    return replica.replication in PAUSED and (_waits(replica) or _waits(replica.peer))


def format_state(replica):
    return PAUSED[replica.replication] if is_paused(replica) else replica.replication
