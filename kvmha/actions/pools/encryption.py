"""Whether the storage keeps a disk encrypted that libvirt no longer encrypts: a backup does not have libvirt's secret.

Invariant: what cannot be seen counts as unencrypted.
"""

from __future__ import annotations

import os
from collections.abc import Iterable

from kvmha.actions.pools.storage import PoolStorage
from kvmha.host import CommandError, Host
from kvmha.tools.block import dm_crypt

SCRATCH_FOLDERS = ("/var/tmp", "/var/lib/libvirt")
"""Where restores, pulls, rehearsals and backups keep data of such a disk for a while."""


def find_unencrypted(storage: PoolStorage, *, is_online_enough: bool = False) -> str:
    """Return where a disk of a pool would lie unencrypted; nothing if nowhere."""
    pool = storage.pool
    if pool.kind == "rbd":
        return f"kvmha cannot see whether Ceph encrypts pool {pool.name}"
    group = (pool.drbd or "").partition("/")[0]
    for name in dict.fromkeys((*storage.nodes, storage.access.here)):
        node = storage.status.node(name)
        if node is None or not node.is_online:
            if is_online_enough:
                continue
            return f"{name} is away, so kvmha cannot see whether it uses dm-crypt"
        is_here = name == storage.access.here
        # All nodes have the same folder.
        folders = _with_own_scratch(filter(None, [pool.folder])) if is_here else SCRATCH_FOLDERS
        if place := _find_on_node(storage.access.host_of(name), name, folders, group if name in storage.nodes else ""):
            return place
    return ""


def find_unencrypted_here(host: Host, folders: Iterable[str]) -> str:
    """Return the same for a disk in one of these folders of a single machine."""
    return _find_on_node(host, host.name(), _with_own_scratch(folders), "")


def format_refusal(targets: Iterable[str], place: str, permission: str) -> str:
    """Return why these disks are not written, with both ways on."""
    return (
        f"{', '.join(targets)}: encrypted by libvirt, and would be stored unencrypted: {place} "
        f"(keep the disks and /var on dm-crypt; or {permission} permits that)"
    )


def _with_own_scratch(folders: Iterable[str]) -> tuple[str, ...]:
    return (*folders, *SCRATCH_FOLDERS, *filter(None, [os.environ.get("TMPDIR")]))


def _find_on_node(host: Host, node: str, folders: Iterable[str], group: str) -> str:
    try:
        if group and not dm_crypt.has_group(host, group):
            return f"volume group {group} on {node} is not all on dm-crypt"
        plain = next((folder for folder in folders if not dm_crypt.has_folder(host, folder)), "")
    except CommandError as error:
        return f"{node}: {error}"
    return f"{plain} on {node} is not on dm-crypt" if plain else ""
