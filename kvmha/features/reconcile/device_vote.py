"""Have the node of a pair that lacks current data leave the quorum device's vote to its peer.

corosync-qdevice asks for a mark at each change of the membership, and regularly. A node with the mark loses a tie, and
nothing else (qdevices/qnetd-algo-ffsplit.c). Invariant: a vote that was given in a split stays where it is. So only a
node that sees its peer sets its mark, and only one with quorum removes it.
"""

from __future__ import annotations

from kvmha import LACKS_DATA_MARK
from kvmha.cluster.state.cluster_source import QUERY_TIMEOUT_S
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.fencing import survivor
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool


def is_asked(host: Host) -> bool:
    """Tell whether the quorum device of this node asks for the mark."""
    try:
        return corosync_conf.asks_for_data(corosync_conf.read(host))
    except (OSError, corosync_conf.CorosyncConfError):
        return False


def update_mark(host: Host, snapshot: ClusterSnapshot) -> bool:
    """Set or remove this node's mark, and tell whether it is right now. Raises OSError."""
    yielding = survivor.find_yielding_node(snapshot)
    is_wanted = bool(yielding) and yielding == own_name(host, (node.name for node in snapshot.members))
    if is_wanted == host.exists(LACKS_DATA_MARK):
        return True
    # Pacemaker learns of a split later than the device does.
    try:
        votes = corosync_quorumtool.query(host, timeout=QUERY_TIMEOUT_S)
    except CommandError:
        return False
    sees_peer = any(not member.is_local and member.name != "Qdevice" for member in votes.members)
    if not (sees_peer if is_wanted else votes.is_quorate):
        return False
    if is_wanted:
        # An empty file needs no room.
        host.write(LACKS_DATA_MARK, "")
    else:
        host.remove(LACKS_DATA_MARK)
    return True
