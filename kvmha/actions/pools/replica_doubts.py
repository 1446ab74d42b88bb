"""The DRBD resources whose replicas are UpToDate, but differ, or may: no choice of kvmha's relies on them."""

from __future__ import annotations

from kvmha.policy.drbd import replica_comparison
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.pacemaker.cib import Cib, comparisons, pool_disks

SUSPECT = "not compared yet, and a replica that kvmha 0.4.0 has made may be empty beyond 1 TiB"


def find(live: Cib) -> dict[str, str]:
    """Return by resource what is in doubt, with the remedy. Raises UserError for a record that cannot be read."""
    last = comparisons.read(live)
    doubts = {}
    for name, disk in pool_disks.read(live).items():
        if replica_comparison.is_suspect(disk, last.get(name)):
            remedy = "a timer compares it once both nodes are upgraded, or " + advise(f"kvmha drbd verify {name}")
            doubts[name] = with_remedy(about(name, SUSPECT), remedy)
    for name, comparison in last.items():
        if comparison.is_harmful:
            problem = about(name, replica_comparison.describe_difference(comparison))
            doubts[name] = with_remedy(problem, advise(f"kvmha drbd mend {name}"))
    return doubts
