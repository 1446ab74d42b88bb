"""The pools in the status, from this node's samples: no storage is asked, so none that hangs holds it up."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping, Sequence

from kvmha.actions.pools import replica_bans, stored_samples
from kvmha.cluster.description.fields import Pool
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.disks import pool_state
from kvmha.policy.disks.pool_state import PoolSample
from kvmha.policy.disks.pools import FULL_PERCENT, PoolDisk
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.protection.broken_parts import DiskHome
from kvmha.policy.protection.data_points import advise_new_disk, find_failed_disks
from kvmha.problem import REDUCED, UNKNOWN, Problem
from kvmha.remedy import advise
from kvmha.tools.pacemaker.cib import Cib, pool_disks

POINT = "pools"


def with_pools(
    host: Host, status: ProtectionStatus, snapshot: ClusterSnapshot, live: Cib, pools: Sequence[Pool]
) -> ProtectionStatus:
    """Return the status with a point for each pool, except for one that has no disk and was never measured."""
    try:
        disks = pool_disks.read(live)
    except UserError as error:
        return status.replace(points=(*status.points, Problem(code=POINT, level=UNKNOWN, said=str(error))))
    stored = stored_samples.read_latest(host)
    now = host.wall_clock()
    in_use = {disk.pool for disk in disks.values()}
    samples = [stored_samples.find_sample(stored, pool) for pool in pools]
    samples = [replica_bans.with_problems(each, live, disks.values()) for each in samples]
    failed = find_failed_disks(snapshot)
    samples = [_with_failed_disks(each, failed, disks.values()) for each in samples]
    states = stored_samples.judge_pools((each for each in samples if each.at or each.name in in_use), disks, now=now)
    points = [
        Problem(
            code=POINT,
            level=state.level,
            said=pool_state.describe_pool(state, now=now),
            remedy=state.remedy,
            blocks=tuple(dict.fromkeys(each for problem in state.problems for each in problem.blocks)),
            summary="" if state.problems else pool_state.describe_fill(state),
            part="pool" if (state.used_percent or 0.0) > FULL_PERCENT else "",
            subjects=(state.name,),
        )
        for state in states
    ]
    remedy = advise("kvmha cluster apply cluster.yaml", condition="add it to pools in cluster.yaml, and run")
    points += [
        Problem(code=POINT, level=UNKNOWN, said=f"{name}: has disks, but is not in cluster.yaml", remedy=remedy)
        for name in sorted(in_use - {pool.name for pool in pools})
    ]
    return status.replace(points=(*status.points, *points), pools=states)


def _with_failed_disks(sample: PoolSample, failed: Mapping[str, set[str]], disks: Collection[PoolDisk]) -> PoolSample:
    """Return a sample with what DRBD has found. LVM may still list a pool whose disk answers no read."""
    names = {disk.name for disk in disks if disk.pool == sample.name}
    problems = (
        Problem(
            level=REDUCED,
            said=f"the disk of {sample.place} on {node} has failed",
            remedy=advise_new_disk(node, sample.name),
        )
        for node in failed
        if failed[node] & names
    )
    return sample.replace(problems=(*problems, *sample.problems))


def list_homes(live: Cib, pools: Sequence[Pool], nodes: Sequence[str]) -> dict[str, DiskHome]:
    """Return where each DRBD resource of the pools lies; nothing if the records cannot be read."""
    devices = {pool.name: {node: pool.find_device(node) for node in nodes} for pool in pools if pool.drbd}
    with contextlib.suppress(UserError):
        disks = (disk for disk in pool_disks.read(live).values() if disk.pool in devices)
        return {disk.name: DiskHome(pool=disk.pool, devices=devices[disk.pool]) for disk in disks}
    return {}
