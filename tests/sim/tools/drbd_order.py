"""DRBD's option resync-after: which resynchronisations wait (_drbd_may_sync_now in drbd_worker.c), or stand still."""

from __future__ import annotations

from tests.sim.programs import Exit

OPTION = "resync-after"

PAUSED = {"SyncSource": "PausedSyncS", "SyncTarget": "PausedSyncT"}


class Stalls:
    """The resources whose resynchronisations copy nothing, and stay in SyncTarget; a part of the world."""

    def __init__(self, _world):
        self.lasting = set()
        self.of_connection = {}
        """By resource, the number of the one connection that is hit, as its source counts."""


def stall_resync(world, name, *, until_reconnect=False):
    """Have a resource's resynchronisations stand still from now on, or only the one that runs."""
    world.note(f"{name}: its resync stands still")
    if until_reconnect:
        from tests.sim.tools.drbd import Drbd

        sides = (node.part(Drbd).replicas[name] for node in world.nodes.values())
        source = next(side for side in sides if side.replication == "SyncSource")
        world.part(Stalls).of_connection[name] = source.connections
    else:
        world.part(Stalls).lasting.add(name)


def end_stalls(world):
    """Undo ``stall_resync``."""
    world.parts.pop(Stalls, None)
    world.changed()


def may_go_on(source):
    stalls = source.world.part(Stalls)
    is_hit = source.name in stalls.lasting or stalls.of_connection.get(source.name) == source.connections
    return not is_paused(source) and not (is_hit and source.replication == "SyncSource")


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
