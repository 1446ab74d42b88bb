"""Compare the replicas of a resource while it is in use, and keep the result in the cluster.

A disk of a pool is compared by ``page_comparison``. Any other resource is verified by DRBD, which needs no ssh.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Sequence
from typing import Final

from kvmha.actions.command_frame.frame import record_task
from kvmha.actions.replication import page_comparison, replica_checks, resync, storage_report
from kvmha.actions.replication.resync import OnProgress
from kvmha.actions.replication.storage_report import StorageCheck
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, CommandFailed, CommandMissing, Host
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.drbd import replica_comparison, resync_progress
from kvmha.policy.drbd.replica import CONNECTED, PRIMARY, Replica
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.policy.drbd.resync_progress import ResyncSample
from kvmha.policy.values.formats import format_duration, format_kib
from kvmha.policy.values.units import KIB
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.resources.drbd.local_replica import LocalReplica, local_replicas, not_up_error
from kvmha.tools import drbd
from kvmha.tools.drbd import commands
from kvmha.tools.pacemaker.cib import Cib, comparisons, pool_disks

ESTABLISHED: Final = "Established"
"""DRBD's state of an idle replication."""

QUERY_TIMEOUT_S = 60.0
"""Seconds for DRBD's state: the comparison keeps the node busy."""

START_TIMEOUT_S = 20.0
"""Seconds for DRBD to start."""

STALL_S = 1800.0
"""Seconds without progress after which nobody waits for DRBD's own verification any more."""

QUIET_TIMEOUT_S = 3600.0
"""Seconds for the migrations to end that a result would disturb."""


class Comparison(Record):
    """The result of one comparison."""

    resource: str
    size_kib: float
    differs_kib: int | None
    """None if it was not compared completely."""
    seconds: float
    trouble: str = ""
    lacking_kib: dict[str, int] = {}  # noqa: RUF012 (nobody changes it)
    """By node, how much of what differs is zeros there."""

    @property
    def found(self) -> ReplicaComparison:
        """What differs."""
        return ReplicaComparison(differs_kib=self.differs_kib or 0, lacking_kib=self.lacking_kib)


def list_own_resources(host: Host) -> list[str]:
    """Return the resources that this node compares, so that all nodes together compare each one once.

    That is the promoted node, or where none is promoted the first by name of those with a disk.
    """

    def is_first(replica: Replica) -> bool:
        local = LocalReplica(host, replica.resource)
        return not replica.is_client and all(local.node < peer or peer in local.clients for peer in local.peers)

    replicas = local_replicas(host)
    return [each.resource for each in replicas if each.is_promoted or (not _has_primary(each) and is_first(each))]


def _has_primary(replica: Replica) -> bool:
    return replica.is_promoted or any(peer.role == PRIMARY for peer in replica.peers)


def find_obstacle(replica: Replica) -> str | None:
    """Return why the replicas of a resource cannot be compared now."""
    for peer in replica.peers:
        if peer.connection != CONNECTED:
            return f"{peer.name} is not connected ({peer.connection})"
        for volume in peer.volumes:
            if volume.replication != ESTABLISHED:
                return f"volume {volume.number} is busy ({volume.replication})"
    return None if replica.peers else "it has no peer"


def plan_comparison(host: Host, resource: str) -> Comparison:
    """Return a comparison that has not begun, with what would prevent it. Raises UserError."""
    return _unstarted_comparison(_query_replica(host, resource))


def _query_replica(host: Host, resource: str) -> Replica:
    replica = drbd.replica(host, resource, statistics=True, timeout=QUERY_TIMEOUT_S)
    if replica is None:
        raise not_up_error(host, resource)
    return replica


def _unstarted_comparison(replica: Replica) -> Comparison:
    size_kib = resync.size_kib(replica) or 0.0
    trouble = find_obstacle(replica) or ""
    return Comparison(resource=replica.resource, size_kib=size_kib, differs_kib=None, seconds=0.0, trouble=trouble)


def compare_all(
    host: Host, resources: Sequence[str], on_progress: OnProgress, on_end: Callable[[], None]
) -> list[Comparison]:
    """Compare one resource after the other, as one task; ``on_end`` is called after each. Raises UserError."""
    if not resources:
        return []
    results = []
    with record_task(host, "drbd verify", details=" ".join(resources)) as operation:
        for resource in resources:
            results.append(compare(host, resource, on_progress))
            on_end()
        operation.end(0 if all(comparison.differs_kib == 0 for comparison in results) else 1)
    return results


def compare(host: Host, resource: str, on_progress: OnProgress) -> Comparison:
    """Compare one resource, and store the result. Raises UserError if it is not up, CommandError."""
    replica = _query_replica(host, resource)
    started_at = host.now()
    comparison = _unstarted_comparison(replica)
    if comparison.trouble:
        return comparison
    live = _query_cluster(host)
    disk = pool_disks.read(live).get(resource) if live is not None else None
    if disk is not None:
        comparison = _compare_pages(host, comparison, disk, replica, on_progress)
    elif trouble := _start_verify(host, replica):
        comparison = comparison.replace(trouble=trouble)
    else:
        comparison = _wait_for_result(host, comparison, on_progress)
    comparison = comparison.replace(seconds=host.now() - started_at)
    if live is not None:
        _store(host, comparison, disk, comparisons.read(live).get(resource))
    return comparison


def _query_cluster(host: Host) -> Cib | None:
    """Return the cluster's configuration; None if this node runs no cluster."""
    with contextlib.suppress(CommandFailed, CommandMissing):
        return LiveCluster(host).records
    return None


def _store(host: Host, comparison: Comparison, disk: PoolDisk | None, last: ReplicaComparison | None) -> None:
    now = round(host.wall_clock())
    if not comparison.trouble:
        store_result(host, comparison.resource, comparison.found.replace(at=now))
    # A lost peer has a line of its own in the status, and its return lets the timer begin again.
    elif not replica_comparison.is_unproven(disk, last) and not plan_comparison(host, comparison.resource).trouble:
        failed = (last or ReplicaComparison()).replace(failed_at=now, trouble=comparison.trouble)
        store_result(host, comparison.resource, failed)


def store_result(host: Host, resource: str, result: ReplicaComparison) -> None:
    """Write a result into the cluster's configuration, as soon as nothing migrates. Raises CommandError."""
    for _ in host.poll(QUIET_TIMEOUT_S, 10.0):
        if LiveCluster(host).edit_when_quiet(lambda root: comparisons.write(root, resource, result)):
            return
    raise CommandError((f"{resource}:",), "its comparison is not recorded, as migrations do not end")


def _compare_pages(
    host: Host, comparison: Comparison, disk: PoolDisk, replica: Replica, on_progress: OnProgress
) -> Comparison:
    samples: tuple[ResyncSample, ...] = ()

    def show(remaining: int, total: int) -> None:
        nonlocal samples
        samples = resync_progress.keep_recent(samples, ResyncSample(at=host.now(), remaining_kib=remaining / KIB))
        on_progress(disk.name, "comparing", resync_progress.measure_resync(samples, total_kib=total / KIB))

    try:
        found = page_comparison.compare(host, disk, (replica.volumes[0].size_kib or 0) * KIB or disk.size, show)
    except CommandError as error:
        return comparison.replace(trouble=str(error))
    return comparison.replace(differs_kib=found.differs_kib, lacking_kib=found.lacking_kib)


def _wait_for_result(host: Host, comparison: Comparison, on_progress: OnProgress) -> Comparison:
    samples: tuple[ResyncSample, ...] = ()
    least = ResyncSample(at=host.now(), remaining_kib=math.inf)
    for _ in host.poll(math.inf, resync.POLL_S):
        replica = drbd.replica(host, comparison.resource, statistics=True, timeout=QUERY_TIMEOUT_S)
        if replica is None:
            break
        if away := [peer for peer in replica.peers if peer.connection != CONNECTED]:
            return comparison.replace(trouble=f"{away[0].name} was disconnected ({away[0].connection})")
        if not is_running(replica):
            return comparison.replace(differs_kib=out_of_sync_kib(replica))
        sample = ResyncSample(at=host.now(), remaining_kib=resync.remaining_kib(host, replica))
        least = sample if sample.remaining_kib < least.remaining_kib else least
        if sample.at - least.at > STALL_S:
            return comparison.replace(trouble=f"DRBD has compared nothing for {format_duration(STALL_S)}")
        samples = resync_progress.keep_recent(samples, sample)
        progress = resync_progress.measure_resync(samples, total_kib=comparison.size_kib)
        on_progress(comparison.resource, "comparing", progress)
    return comparison.replace(trouble="it went down")


def _start_verify(host: Host, replica: Replica) -> str:
    holders = [f"{replica.resource}:{peer.name}" for peer in replica.peers if not peer.is_client]
    try:
        connections = holders if 0 < len(holders) < len(replica.peers) else [replica.resource]
        for name in connections:
            host.run(*commands.verify_argv(name), timeout=START_TIMEOUT_S)
    except CommandError as error:
        return str(error)
    return ""


def is_running(replica: Replica) -> bool:
    """Tell whether a comparison is running."""
    return any(volume.replication.startswith("Verify") for peer in replica.peers for volume in peer.volumes)


def out_of_sync_kib(replica: Replica) -> int:
    """Return how much differs, in KiB."""
    return sum(volume.out_of_sync_kib or 0 for peer in replica.peers for volume in peer.volumes)


def describe_result(result: Comparison) -> str:
    """Return what a comparison has found, with the remedy."""
    name = result.resource
    if result.trouble or not result.differs_kib:
        return about(name, f"not compared: {result.trouble}" if result.trouble else "its replicas are equal")
    text = replica_comparison.describe_difference(result.found)
    if not result.found.is_harmful:
        text += ", as pages do that a guest changes in flight"
    return with_remedy(about(name, text), advise(f"kvmha drbd mend {name}"))


def check_disks(
    host: Host, resources: Sequence[str], *, reads_checksums: bool, measures: bool
) -> tuple[list[StorageCheck], bool]:
    """Return the checksums and the speeds of the disks on all nodes, and whether any checksums differ."""
    checks: list[StorageCheck] = []
    any_differs = False
    for resource in resources:
        if reads_checksums:
            checksums, differs = replica_checks.gather_checksums(LocalReplica(host, resource))
            checks = checks + checksums
            any_differs = any_differs or differs
        if measures:
            checks += replica_checks.measure_disks(LocalReplica(host, resource))
    return checks, any_differs


def write_report(
    host: Host, path: str, results: Sequence[Comparison], checks: Sequence[StorageCheck], *, has_passed: bool
) -> None:
    """Write the comparisons and the checks of the disks as a page of HTML. Raises UserError."""
    lines = [*map(_as_check, results), *checks]
    storage_report.write_report(host, path, "Replicas of DRBD", lines, has_passed=has_passed)


def _as_check(result: Comparison) -> StorageCheck:
    resource, size, differs, took, trouble = format_cells(result)
    text = f"not compared: {trouble}" if trouble else f"{differs} of {size} differ; compared in {took}"
    return StorageCheck(subject=resource, check="verification by DRBD", result=text)


def format_cells(result: Comparison) -> tuple[str, ...]:
    """Return the resource, its size, what differs, the time taken, and the trouble."""
    differs = "-" if result.differs_kib is None else format_kib(result.differs_kib)
    return result.resource, format_kib(result.size_kib), differs, format_duration(result.seconds), result.trouble
