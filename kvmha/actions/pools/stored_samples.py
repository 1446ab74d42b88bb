"""The samples of the pools that this node keeps, in files: a write to the cluster would run its scheduler.

A file that is missing or damaged is no samples.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvmha.policy.disks import pool_state
from kvmha.policy.disks.pool_growth import Point
from kvmha.policy.disks.pool_state import PoolSample, PoolState
from kvmha.policy.disks.pools import PoolDisk
from kvmha.record import Record
from kvmha.store.files import POOL_HISTORY, POOL_SAMPLES

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import Pool
    from kvmha.host import Host


class LatestSamples(Record):
    """The last sample of each pool."""

    samples: tuple[PoolSample, ...]


class PoolHistory(Record):
    """How full the pools were."""

    points: Mapping[str, tuple[tuple[float, float, float], ...]]


def read_latest(host: Host) -> tuple[PoolSample, ...]:
    """Return the last sample of each pool."""
    return (POOL_SAMPLES.read(host, LatestSamples) or LatestSamples(samples=())).samples


def write_latest(host: Host, samples: Iterable[PoolSample]) -> None:
    """Store the last sample of each pool. Raises OSError."""
    POOL_SAMPLES.write(host, LatestSamples(samples=tuple(samples)))


def read_history(host: Host) -> dict[str, tuple[Point, ...]]:
    """Return how full the pools were, by the keys under which that was written."""
    return dict((POOL_HISTORY.read(host, PoolHistory) or PoolHistory(points={})).points)


def write_history(host: Host, points: Mapping[str, tuple[Point, ...]]) -> None:
    """Store how full the pools were. Raises OSError."""
    POOL_HISTORY.write(host, PoolHistory(points=points))


def remove(host: Host) -> None:
    """Forget all pools, which also ends the runs of kvmha-pools.service. Raises OSError."""
    POOL_HISTORY.remove(host)
    POOL_SAMPLES.remove(host)


def find_sample(samples: Iterable[PoolSample], pool: Pool) -> PoolSample:
    """Return the sample of a pool; an empty one if there is none, or only that of another place with its name."""
    empty = PoolSample(name=pool.name, kind=pool.kind, place=pool.drbd or pool.rbd or pool.folder or "")
    same = (each for each in samples if (each.name, each.kind, each.place) == (empty.name, empty.kind, empty.place))
    return next(same, empty)


def judge_pools(samples: Iterable[PoolSample], disks: Mapping[str, PoolDisk], *, now: float) -> tuple[PoolState, ...]:
    """Return the state of the pool of each sample."""
    return tuple(
        pool_state.judge_pool(sample, [disk for disk in disks.values() if disk.pool == sample.name], now=now)
        for sample in samples
    )
