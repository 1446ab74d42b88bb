"""When each replica of this node was last seen to have all that a peer has: a loss is counted from then.

A node that loses its power records nothing of that, and no monitor runs in maintenance. So timers note the time while
all is well. An old or missing note makes a loss look larger, never smaller.
"""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError, Host
from kvmha.ocf import state_file
from kvmha.record import Record
from kvmha.resources.drbd import local_replica, peer_data_store, replica_state
from kvmha.store.files import LAST_EQUAL


class EqualTimes(Record):
    """The times by resource and peer, in seconds since the epoch."""

    times: dict[str, dict[str, float]]


def read(host: Host) -> dict[str, dict[str, float]]:
    """Return the noted times."""
    return (LAST_EQUAL.read(host, EqualTimes) or EqualTimes(times={})).times


def note(host: Host) -> None:
    """Note the time for the replicas that are current and connected. Never raises."""
    with contextlib.suppress(CommandError, OSError):
        now = host.wall_clock()
        current = [replica for replica in local_replica.local_replicas(host) if replica.is_up_to_date]
        if not current:
            return
        before = read(host)
        times = {name: peers for name, peers in before.items() if host.exists(peer_data_store.path(name))}
        for replica in current:
            words = state_file.read(host, replica_state.STATE_FILE, replica.resource)
            connected = {peer.name: now for peer in replica_state.with_peer_names(replica, words).peers if peer.agrees}
            times[replica.resource] = before.get(replica.resource, {}) | connected
        if times != before:
            LAST_EQUAL.write(host, EqualTimes(times=times))
