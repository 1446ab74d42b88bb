"""Remove what a shutdown has left whose node is dead, or whose service was stopped.

Invariant: nothing is removed that a living service still needs, and nothing is written without the majority.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.power import shutdown
from kvmha.features.power.shutdown import QUERY_TIMEOUT_S
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.members import query_members
from kvmha.store.attributes import SHUTTING_DOWN
from kvmha.tools.pacemaker.cib import Element, shutdown_hold, ups_drain
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.systemd import systemctl


def end_leftovers(host: Host, say: Callable[[str], None]) -> None:
    """Remove a hold without an owner, cold moves that are over, and this node's standby after its drain.

    Raises UserError, CommandError.
    """
    if host.run(*systemctl.is_active_argv(f"{shutdown.UNIT}.service"), timeout=QUERY_TIMEOUT_S, ok=None).rc == 0:
        return
    live = LiveCluster(host, timeout=QUERY_TIMEOUT_S)

    def edit(root: Element) -> list[str]:
        # Asked after the configuration was read: if an owner has begun since, the change does not fit any more.
        status = live.refresh_status()
        return _remove(host, root, status) if status.has_majority else []

    for line in live.edit(edit) if live.try_status() else ():
        say(line)


def _remove(host: Host, root: Element, status: ClusterStatus) -> list[str]:
    done = []
    here = own_name(host, (node.name for node in status.nodes))
    if shutdown_hold.list_held(root) and not _has_owner(host, root, status):
        shutdown_hold.release(root)
        done.append("no node is shutting down any more, so the guests may start again")
    places = {resource.name: resource.nodes for resource in status.resources}
    for move in ups_drain.read_cold_moves(root):
        if move.node == here or move.node not in places.get(move.guest, ()):
            ups_drain.end_cold_moves(root, [move.guest])
            done.append(f"{move.guest}: is no longer drained from {move.node}, and may migrate again")
    if here in ups_drain.read_marks(root):
        ups_drain.end_standby(root, here)
        done.append(f"{here}: is back from the failure of its UPS, and leaves standby")
    return done


def _has_owner(host: Host, root: Element, status: ClusterStatus) -> bool:
    """Tell whether a node may still need the hold."""
    if shutdown_hold.read_end(root) <= host.wall_clock():
        return False
    online = [node for node in status.nodes if node.is_online and not node.is_pending]
    held = shutdown_hold.list_held(root)
    if any(SHUTTING_DOWN.place in node.attributes for node in online):
        return True
    # A node holds the guests also where it cannot write that attribute.
    if any(resource.name in held and resource.nodes and resource.is_managed for resource in status.resources):
        return True
    try:
        # At the end of its shutdown a node has stopped Pacemaker, and waits for the others.
        return bool(set(query_members(host, timeout=QUERY_TIMEOUT_S)) - {node.name for node in online})
    except CommandError:
        return True
