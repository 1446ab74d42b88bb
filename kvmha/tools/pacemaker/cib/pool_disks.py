"""The records of the disks in pools, in the cluster's configuration: one property for each disk."""

from __future__ import annotations

import json

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed, CommandTimeout, Host
from kvmha.policy.pools import PoolDisk
from kvmha.record import plain
from kvmha.remedy import about
from kvmha.store.decoding import from_plain
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, own_properties

BLOCK = "kvmha-disks"
PREFIX = "kvmha-disk-"

DELETED_MINOR = "kvmha-deleted-minor-1"
"""The block, and its one property, with the highest number of a DRBD device that a deleted disk has had."""

FORMAT = 1

TIMED_OUT = 124
"""The exit code of cibadmin for a configuration that does not answer."""


def read(live: cib.Cib) -> dict[str, PoolDisk]:
    """Return the disks by their names. Raises UserError for a record that cannot be read."""
    disks = (_parse(name, text) for name, text in own_properties.read(live, BLOCK).items())
    return {disk.name: disk for disk in disks}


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


def _parse(name: str, text: str) -> PoolDisk:
    try:
        values = json.loads(text)
        if values["format"] > FORMAT:
            raise UserError(about(name, "written by a newer kvmha (upgrade kvmha on this node)"))
        return from_plain(PoolDisk, values)
    except (ValueError, KeyError, TypeError) as error:
        remedy = "copy the entry back from an earlier CIB in /var/lib/pacemaker/cib"
        raise UserError(about(name, f"this entry of the CIB cannot be parsed: {error} ({remedy})")) from None


def write(root: Element, disk: PoolDisk) -> None:
    """Write a disk's record into a configuration, in place of its old one."""
    fields = plain(disk)
    # What has its default is left out: all nodes send each other the whole configuration.
    values = {name: value for name, value in fields.items() if value or name in ("state", *PoolDisk._required)}
    text = json.dumps({"format": FORMAT, **values}, separators=(",", ":"))
    own_properties.write(root, BLOCK, {**own_properties.read(cib.read_records(root), BLOCK), PREFIX + disk.name: text})


def read_highest_deleted(live: cib.Cib) -> int:
    """Return the highest number of a DRBD device that a deleted disk has had; 0 if there was none."""
    text = own_properties.read(live, DELETED_MINOR).get(DELETED_MINOR, "")
    return int(text) if text.isdecimal() else 0


def remove(root: Element, name: str) -> None:
    """Remove a disk's record from a configuration, if it is there."""
    live = cib.read_records(root)
    values = own_properties.read(live, BLOCK)
    minor = _parse(name, values[PREFIX + name]).minor if PREFIX + name in values else 0
    if minor > read_highest_deleted(live):
        own_properties.write(root, DELETED_MINOR, {DELETED_MINOR: str(minor)})
    own_properties.write(root, BLOCK, {other: text for other, text in values.items() if other != PREFIX + name})
