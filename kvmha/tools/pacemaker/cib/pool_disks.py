"""The records of the disks in pools, in the cluster's configuration: one property for each disk."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed, CommandTimeout, Host
from kvmha.policy.disks.pools import PoolDisk
from kvmha.store.blocks import DELETED_MINOR, DISKS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, own_properties

TIMED_OUT = 124
"""The exit code of cibadmin for a configuration that does not answer."""


def read(live: cib.Cib | Element) -> dict[str, PoolDisk]:
    """Return the disks by their names. Raises UserError for a record that cannot be read."""
    return {disk.name: disk for disk in DISKS.find_all(own_properties.read(live, DISKS), PoolDisk).values()}


def query(host: Host, cluster: str) -> list[PoolDisk]:
    """Return the disks of this node's cluster; none if that has another name, or does not run. Raises UserError."""
    try:
        live = cib.query_document(host).records
    except CommandError as error:
        if isinstance(error, CommandTimeout) or (isinstance(error, CommandFailed) and error.done.rc == TIMED_OUT):
            # Without them, a description would not ask for the resources below running guests.
            raise UserError(f"cannot read which disks the cluster's pools have: {error}") from None
        return []
    return list(read(live).values()) if live.properties.get("cluster-name", cluster) == cluster else []


def write(root: Element, disk: PoolDisk) -> None:
    """Write a disk's record into a configuration, in place of its old one."""
    own_properties.put(root, DISKS, disk.name, DISKS.render(disk))


def read_highest_deleted(live: cib.Cib | Element) -> int:
    """Return the highest number of a DRBD device that a deleted disk has had; 0 if there was none."""
    text = own_properties.read(live, DELETED_MINOR).get(DELETED_MINOR.place, "")
    return int(text) if text.isdecimal() else 0


def remove(root: Element, name: str) -> None:
    """Remove a disk's record from a configuration, if it is there."""
    disk = DISKS.find(own_properties.read(root, DISKS), PoolDisk, name)
    if disk is not None and disk.minor > read_highest_deleted(root):
        own_properties.put(root, DELETED_MINOR, "", str(disk.minor))
    own_properties.put(root, DISKS, name, "")
