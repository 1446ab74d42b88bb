"""Refuse a stop that would hang in a full thin pool.

Writes to such a pool wait without a limit. Neither a QEMU nor a replica can end meanwhile, so the stop would fail, and
Pacemaker would fence the node with all its guests.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.cluster.state.guest_identity import effective_params
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.disks import pool_state
from kvmha.policy.disks.pools import PoolDisk
from kvmha.remedy import about
from kvmha.tools.block import dmsetup, thin_pools
from kvmha.tools.pacemaker.cib import Document, pool_disks


def refuse_guest_stop(host: Host, live: Document, name: str, node: str) -> None:
    """Raise UserError if a disk of a guest is in a thin pool that is full on the guest's node."""
    held = effective_params(live.records, name).get("drbd_resources", "").split()
    own = (
        disk for disk in _list_thin_disks(live) if disk.name in held or (disk.guest == name and not disk.unused_since)
    )
    _refuse(host, name, node, own)


def refuse_standby(host: Host, live: Document, node: str) -> None:
    """Raise UserError if a node has replicas in a thin pool that is full."""
    _refuse(host, node, node, _list_thin_disks(live))


def _list_thin_disks(live: Document) -> list[PoolDisk]:
    try:
        return [disk for disk in pool_disks.read(live.records).values() if disk.kind == "drbd"]
    except UserError:
        # A damaged record is no reason to keep a guest running.
        return []


def _refuse(host: Host, subject: str, node: str, disks: Iterable[PoolDisk]) -> None:
    places = sorted({disk.place for disk in disks})
    if not places:
        return
    try:
        text = NodeAccess(host).run(node, *dmsetup.THIN_POOLS_ARGV, timeout=thin_pools.STATUS_TIMEOUT_S).out
    except CommandError:
        # A stop needs no ssh, and a node that does not answer may be the very reason for it.
        return
    for place, space in thin_pools.parse_spaces(text, places).items():
        if space.is_full:
            more_room = pool_state.MORE_METADATA if space.data.free else pool_state.MORE_ROOM["drbd"]
            raise UserError(
                about(subject, f"{place} on {node} is full, so a stop would hang and get {node} fenced"),
                "first run " + more_room.format(place=place),
            )
