"""The snapshots that were removed while a node was away. That node removes its volumes of them when it is back."""

from __future__ import annotations

import contextlib
from collections.abc import Collection

from kvmha.actions.guest_data import snapshot_volumes
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandMissing, Host
from kvmha.store.blocks import REMOVED_SNAPSHOTS
from kvmha.store.files import SNAPSHOT_RECORDS
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties


def remove_record(host: Host, snapshot_id: str) -> None:
    """Remove this node's record of a snapshot, of whichever guest. Raises OSError."""
    for path in (
        f"{SNAPSHOT_RECORDS.path}/{folder}/{snapshot_id}.tar.gz" for folder in host.list_names(SNAPSHOT_RECORDS.path)
    ):
        if host.exists(path):
            host.remove(path)


def read(live: Cib, node: str) -> set[str]:
    """Return the ids of the snapshots that are removed, and that a node may still have."""
    return own_properties.read_notes(live, REMOVED_SNAPSHOTS, node)


def note(host: Host, snapshot_id: str, nodes: Collection[str]) -> None:
    """Leave the removal of a snapshot to these nodes. Raises CommandError."""

    def edit(root: Element) -> None:
        for node in nodes:
            own_properties.change_notes(root, REMOVED_SNAPSHOTS, node, added=[snapshot_id])

    LiveCluster(host).edit(edit)


def remove(host: Host, node: str, ids: set[str]) -> list[str]:
    """Remove such snapshots from this node, and then their note; return those that it had. Raises CommandError."""
    own = {}
    with contextlib.suppress(CommandMissing):
        own = {name: stored for name, stored in snapshot_volumes.find_snapshots(host).items() if name in ids}
    snapshot_volumes.remove_snapshots(host, own.values())
    for snapshot_id in sorted(ids):
        remove_record(host, snapshot_id)
    LiveCluster(host).edit(lambda root: own_properties.change_notes(root, REMOVED_SNAPSHOTS, node, done=ids))
    return sorted(own)
