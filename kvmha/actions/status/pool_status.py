"""The pools in the status, from this node's samples: no storage is asked, so none that hangs holds it up."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.actions.pools import replica_bans, stored_samples
from kvmha.cluster.description.fields import Pool
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy import pool_state
from kvmha.policy.protection import UNKNOWN, ProtectionPoint, ProtectionStatus
from kvmha.remedy import advise
from kvmha.tools.pacemaker.cib import Cib, pool_disks

POINT = "pools"


def with_pools(host: Host, status: ProtectionStatus, live: Cib, pools: Sequence[Pool]) -> ProtectionStatus:
    """Return the status with a point for each pool, except for one that has no disk and was never measured."""
    try:
        disks = pool_disks.read(live)
    except UserError as error:
        return status.replace(points=(*status.points, ProtectionPoint(name=POINT, level=UNKNOWN, said=str(error))))
    stored = stored_samples.read_latest(host)
    now = host.wall_clock()
    in_use = {disk.pool for disk in disks.values()}
    samples = [stored_samples.find_sample(stored, pool) for pool in pools]
    samples = [replica_bans.with_problems(each, live, disks.values()) for each in samples]
    states = stored_samples.judge_pools((each for each in samples if each.at or each.name in in_use), disks, now=now)
    points = [
        ProtectionPoint(
            name=POINT,
            level=state.level,
            said=pool_state.describe_pool(state, now=now),
            remedy=state.remedy,
            summary="" if state.problems else pool_state.describe_fill(state),
        )
        for state in states
    ]
    remedy = advise("kvmha cluster apply cluster.yaml", condition="add it to pools in cluster.yaml, and run")
    points += [
        ProtectionPoint(name=POINT, level=UNKNOWN, said=f"{name}: has disks, but is not in cluster.yaml", remedy=remedy)
        for name in sorted(in_use - {pool.name for pool in pools})
    ]
    return status.replace(points=(*status.points, *points), pools=states)
