"""The last comparison of each DRBD resource's replicas, in the cluster's configuration."""

from __future__ import annotations

import contextlib
import json

from kvmha.policy.replica_comparison import ReplicaComparison
from kvmha.record import plain
from kvmha.store.decoding import from_plain
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties, pool_disks

BLOCK = "kvmha-comparisons"
PREFIX = "kvmha-compared-"


def read(live: Cib) -> dict[str, ReplicaComparison]:
    """Return them by resource; one that cannot be read counts as not made. Raises UserError as ``pool_disks.read``."""
    records = {}
    for name, text in own_properties.read(live, BLOCK).items():
        with contextlib.suppress(ValueError):
            records[name.removeprefix(PREFIX)] = from_plain(ReplicaComparison, json.loads(text))
    ids = {name: disk.id for name, disk in pool_disks.read(live).items()} if records else {}
    named = {each.params.get("drbd_resource") for each in live.primitives()}
    return {name: each for name, each in records.items() if name in named and each.disk_id == ids.get(name, "")}


def write(root: Element, resource: str, comparison: ReplicaComparison) -> None:
    """Write that of one resource into a configuration, and drop those of resources that have gone."""
    live = cib.read_records(root)
    disk = pool_disks.read(live).get(resource)
    records = {**read(live), resource: comparison.replace(disk_id=disk.id if disk is not None else "")}
    own_properties.write(root, BLOCK, {PREFIX + name: _format(each) for name, each in records.items()})


def _format(comparison: ReplicaComparison) -> str:
    return json.dumps({name: value for name, value in plain(comparison).items() if value}, separators=(",", ":"))
