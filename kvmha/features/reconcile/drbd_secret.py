"""Have DRBD authenticate its peers, as soon as every node can.

Invariant: no node begins to ask for the secret unless all nodes are online and have said that they would follow, or
another one asks for it already. kvmha 0.4.0 says nothing, so a cluster with such a node stays as it is. Two sides that
differ stay connected, but do not connect anew; the replica's monitor tries again until they agree.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.secret_files import CLUSTER_KEY
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.resources.drbd import dual_primary
from kvmha.store.attributes import DRBD_SECRET
from kvmha.tools import drbd
from kvmha.tools.drbd import shared_secret
from kvmha.tools.pacemaker import node_attributes

READY = "ready"
ON = "on"

TIMEOUT_S = 5.0


@on.change_of(on.drbd_secret, on.drbd_peers)
def require_secret(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Take this node's next step; tell whether no replica waits for its turn. Raises CommandError, OSError."""
    host = live.host
    if not host.exists(shared_secret.PATH) or not host.exists(CLUSTER_KEY):
        return True
    nodes = [node.name for node in live.status.nodes if node.kind != "remote"]
    secret = shared_secret.derive(host.read_bytes(CLUSTER_KEY))
    ready, on = (f"{state}:{shared_secret.fingerprint(secret)}" for state in (READY, ON))
    # As they were before this node's word: so all nodes begin in the same turn of their timers.
    states = node_attributes.of_all_nodes(host, DRBD_SECRET)

    def publish(state: str) -> None:
        if states.get(live.here, "") != state:
            node_attributes.write(host, DRBD_SECRET, state)

    is_installed = shared_secret.read(host) == secret
    if not is_installed:
        is_able = shared_secret.can_install(host, nodes)
        publish(ready if is_able else "")
        is_asked = any(states.get(node) == on for node in nodes if node != live.here)
        if not is_able or not (is_asked or all(states.get(node) == ready for node in nodes)):
            return True
        shared_secret.install(host, secret)
        say(f"DRBD authenticates its peers from now on ({shared_secret.PATH})")
    if not _load_secret(host, secret, is_first_time=not is_installed or states.get(live.here) != on):
        return False
    publish(on)
    return True


def _load_secret(host: Host, secret: str, *, is_first_time: bool) -> bool:
    """Give it to the replicas that are up; tell whether all have it.

    Later only those without a connection are asked: one may have been started with the file just before its change.
    """
    replicas = drbd.replicas(host, timeout=shared_secret.TIMEOUT_S) if host.exists(drbd.LOADED) else ()
    names = [each.resource for each in replicas if is_first_time or not all(peer.agrees for peer in each.peers)]
    is_done = True
    for name in shared_secret.list_without(host, secret, names):
        # 8.4 sends the peer all of its options with any change, also an allow-two-primaries that is about to change.
        if dual_primary.is_marked(host, name):
            is_done = False
        else:
            shared_secret.load(host, name, secret)
    return is_done
