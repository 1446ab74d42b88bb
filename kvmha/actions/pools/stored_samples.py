"""The samples of the pools that this node keeps, in files: a write to the cluster would run its scheduler.

A file that is missing or damaged is no samples.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvmha.policy import pool_state
from kvmha.policy.pool_growth import Point
from kvmha.policy.pool_state import PoolSample, PoolState
from kvmha.policy.pools import PoolDisk
from kvmha.record import Record, plain
from kvmha.store.decoding import from_plain
from kvmha.store.files import POOL_HISTORY

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import Pool
    from kvmha.host import Host

LATEST = "/var/lib/kvmha/pools/latest.json"


class _Latest(Record):
    samples: tuple[PoolSample, ...]


class _History(Record):
    points: Mapping[str, tuple[tuple[float, float, float], ...]]


def read_latest(host: Host) -> tuple[PoolSample, ...]:
    """Return the last sample of each pool."""
    try:
        return from_plain(_Latest, json.loads(host.read(LATEST))).samples
    except (OSError, ValueError):
        return ()


def write_latest(host: Host, samples: Iterable[PoolSample]) -> None:
    """Store the last sample of each pool. Raises OSError."""
    host.write(LATEST, json.dumps(plain(_Latest(samples=tuple(samples)))))


def read_history(host: Host) -> dict[str, tuple[Point, ...]]:
    """Return how full the pools were, by the keys under which that was written."""
    try:
        return dict(from_plain(_History, json.loads(host.read(POOL_HISTORY.path))).points)
    except (OSError, ValueError):
        return {}


def write_history(host: Host, points: Mapping[str, tuple[Point, ...]]) -> None:
    """Store how full the pools were. Raises OSError."""
    host.write(POOL_HISTORY.path, json.dumps(plain(_History(points=points)), separators=(",", ":")))


def remove(host: Host) -> None:
    """Forget all pools, which also ends the runs of kvmha-pools.service. Raises OSError."""
    POOL_HISTORY.remove(host)
    host.remove(LATEST)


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
