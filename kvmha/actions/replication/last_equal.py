"""When each replica of this node was last seen to have all that a peer has: a loss is counted from then.

A node that loses its power records nothing of that, and no monitor runs in maintenance. So timers note the time while
all is well. An old or missing note makes a loss look larger, never smaller.
"""

from __future__ import annotations

import contextlib
import json

from kvmha.host import CommandError, Host
from kvmha.ocf import state_file
from kvmha.resources.drbd import local_replica, peer_data_store, replica_state

PATH = "/var/lib/kvmha/drbd-equal.json"

FORMAT = 1


def read(host: Host) -> dict[str, dict[str, float]]:
    """Return the times by resource and peer, in seconds since the epoch."""
    try:
        stored = json.loads(host.read(PATH))
        times = stored["times"] if stored["format"] == FORMAT else {}
        return {name: {peer: float(at) for peer, at in peers.items()} for name, peers in times.items()}
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return {}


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
            host.write(PATH, json.dumps({"format": FORMAT, "times": times}))
