"""Which node sees to what a restore leaves; and have those taken back whose commands have died."""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.actions.command_frame import claims, guest_watch
from kvmha.actions.guest_data.live_cluster import are_guests_moved
from kvmha.features.snapshots.reversible_restore import ABORT
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.backups import backup_plan
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.tools.pacemaker.cib import kept_stopped
from kvmha.tools.pacemaker.cib.undo_snapshots import Note
from kvmha.tools.systemd import systemctl

UNIT = "kvmha-abort-restore"

TIMEOUT_S = 30.0


def _choose_node(cluster: ClusterSnapshot, nodes: Iterable[str]) -> str:
    """Return the first of these nodes that may work on a stopped guest's disks now; empty for none."""
    return next((node for node in nodes if cluster.is_quorate and not backup_plan.node_obstacle(cluster, node)), "")


def find_image_node(cluster: ClusterSnapshot, guest: str, note: Note) -> str:
    """Return the node that may remove snapshots from a guest's images now; empty for none."""
    resource = cluster.resource(guest)
    if resource is not None and (resource.nodes or resource.is_wanted):
        return "" if are_guests_moved(cluster) else backup_plan.choose_node(cluster, resource)[0]
    return _choose_node(cluster, (note.node, *sorted(node.name for node in cluster.members)))


def start_abort(host: Host, guest: str, undo: kept_stopped.Undo) -> None:
    """Start the service for a guest, if that is this node's work: it may take hours. Raises CommandError."""
    access = NodeAccess(host)
    # Each node ends the claims of its own dead commands.
    claims.publish(access)
    cluster = guest_watch.gather_snapshot(host, guest)
    if _choose_node(cluster, undo.nodes or sorted(node.name for node in cluster.members)) != access.here:
        return
    if guest_watch.obstacle(cluster, guest) or any(guest in claim.guests for claim in claims.query(access)):
        return
    unit = f"{UNIT}-{guest}"
    argv = systemctl.transient_argv(unit, "kvmha", "snapshot", "restore", guest, ABORT)
    done = host.run(*argv, timeout=TIMEOUT_S, ok=None)
    if done.rc and "already" not in done.err:
        raise CommandError((f"{unit}:",), f"cannot be started: {done.err.strip()}")
