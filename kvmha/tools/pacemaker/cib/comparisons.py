"""The last comparison of each DRBD resource's replicas, in the cluster's configuration."""

from __future__ import annotations

from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.store.blocks import COMPARISONS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties, pool_disks


def read(live: Cib) -> dict[str, ReplicaComparison]:
    """Return them by resource; one that cannot be read counts as not made. Raises UserError as ``pool_disks.read``."""
    records = COMPARISONS.find_all(own_properties.read(live, COMPARISONS), ReplicaComparison)
    ids = {name: disk.id for name, disk in pool_disks.read(live).items()} if records else {}
    named = {each.params.get("drbd_resource") for each in live.primitives()}
    return {name: each for name, each in records.items() if name in named and each.disk_id == ids.get(name, "")}


def write(root: Element, resource: str, comparison: ReplicaComparison) -> None:
    """Write that of one resource into a configuration, and drop those of resources that have gone."""
    live = cib.read_records(root)
    disk = pool_disks.read(live).get(resource)
    records = {**read(live), resource: comparison.replace(disk_id=disk.id if disk is not None else "")}
    texts = {COMPARISONS.name_of(name): COMPARISONS.render(each) for name, each in records.items()}
    own_properties.write(root, COMPARISONS, texts)
