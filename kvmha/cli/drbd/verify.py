"""kvmha drbd verify: compare the replicas of a resource while it is in use."""

from __future__ import annotations

import json
import sys

from kvmha.cli import output, storage_report
from kvmha.cli.drbd import replica_checks, sync
from kvmha.cli.storage_report import StorageCheck
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy import resync_progress
from kvmha.policy.formats import format_duration
from kvmha.policy.replica import CONNECTED
from kvmha.policy.resync_progress import ResyncSample
from kvmha.policy.split_brain import format_kib
from kvmha.record import Record, plain
from kvmha.resources.drbd.local_replica import LocalReplica, local_replicas, not_up_error
from kvmha.tools import drbd
from kvmha.tools.drbd import commands

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host
    from kvmha.policy.replica import Replica

ESTABLISHED = "Established"
"""DRBD's state of an idle replication."""

QUERY_TIMEOUT_S = 60.0
"""Seconds for DRBD's state: the comparison keeps the node busy."""

START_TIMEOUT_S = 20.0
"""Seconds for DRBD to start."""


class Comparison(Record):
    """The result of one comparison."""

    resource: str
    size_kib: float
    differs_kib: int | None
    """None if it was not compared completely."""
    seconds: float
    trouble: str = ""


def run(args: argparse.Namespace, host: Host) -> int:
    """Compare one resource after the other; return 0 if all replicas are equal."""
    if bool(args.resource) == args.everything:
        raise UserError("no resource given, or both a resource and --all (name one, or give --all)")
    if args.report is not None:
        storage_report.check_report_path(args.report)
    names = _promoted_resources(host) if args.everything else [args.resource]
    results = [compare(host, name, is_quiet=args.json) for name in names]
    are_equal = all(result.differs_kib == 0 for result in results)
    checks: list[StorageCheck] = []
    for name in names:
        if args.report:
            checksums, differs = replica_checks.gather_checksums(LocalReplica(host, name))
            checks, are_equal = checks + checksums, are_equal and not differs
        if args.measure_disks:
            checks += replica_checks.measure_disks(LocalReplica(host, name))
    if args.json:
        print(json.dumps({"verified": plain(results), **({"storage": plain(checks)} if checks else {})}))
    else:
        _print_results(host, results)
        storage_report.print_checks(checks)
    if args.report:
        checks = [*map(_as_check, results), *checks]
        storage_report.write_report(host, args.report, "Replicas of DRBD", checks, has_passed=are_equal)
    return 0 if are_equal else 1


def _as_check(result: Comparison) -> StorageCheck:
    resource, size, differs, took, trouble = _table_row(result)
    text = f"not compared: {trouble}" if trouble else f"{differs} of {size} differ; compared in {took}"
    return StorageCheck(subject=resource, check="verification by DRBD", result=text)


def _promoted_resources(host: Host) -> list[str]:
    """Return the resources that are promoted here: each is promoted on one node, so that none is compared twice."""
    return [replica.resource for replica in local_replicas(host) if replica.is_promoted]


def find_obstacle(replica: Replica) -> str | None:
    """Return why the replicas of a resource cannot be compared now."""
    for peer in replica.peers:
        if peer.connection != CONNECTED:
            return f"{peer.name} is not connected ({peer.connection})"
        for volume in peer.volumes:
            if volume.replication != ESTABLISHED:
                return f"volume {volume.number} is busy ({volume.replication})"
    return None if replica.peers else "it has no peer"


def compare(host: Host, resource: str, *, is_quiet: bool = False) -> Comparison:
    """Compare one resource."""
    replica = drbd.replica(host, resource, statistics=True, timeout=QUERY_TIMEOUT_S)
    if replica is None:
        raise not_up_error(host, resource)
    started_at = host.now()
    size = sync.size_kib(replica) or 0.0
    trouble = find_obstacle(replica) or _start_verify(host, replica)
    differs, total = None, size
    samples: tuple[ResyncSample, ...] = ()
    while not trouble:
        replica = drbd.replica(host, resource, statistics=True, timeout=QUERY_TIMEOUT_S)
        trouble = "it went down" if replica is None else _find_interruption(replica)
        if replica is None or trouble:
            break
        if not is_running(replica):
            differs = out_of_sync_kib(replica)
            break
        samples = resync_progress.keep_recent(
            samples, ResyncSample(at=host.now(), remaining_kib=sync.remaining_kib(host, replica))
        )
        if not is_quiet:
            sync.print_progress(
                resource, "comparing", resync_progress.measure_resync(samples, total_kib=total), as_json=False
            )
        host.sleep(sync.POLL_S)
    if samples and not is_quiet and sys.stdout.isatty():
        print()
    return Comparison(
        resource=resource, size_kib=size, differs_kib=differs, seconds=host.now() - started_at, trouble=trouble or ""
    )


def _start_verify(host: Host, replica: Replica) -> str:
    holders = [f"{replica.resource}:{peer.name}" for peer in replica.peers if not peer.is_client]
    try:
        for name in holders if 0 < len(holders) < len(replica.peers) else [replica.resource]:
            host.run(*commands.verify_argv(name), timeout=START_TIMEOUT_S)
    except CommandError as error:
        return str(error)
    return ""


def _find_interruption(replica: Replica) -> str:
    away = [peer for peer in replica.peers if peer.connection != CONNECTED]
    if away:
        return f"{away[0].name} was disconnected ({away[0].connection})"
    return ""


def is_running(replica: Replica) -> bool:
    """Tell whether a comparison is running."""
    return any(volume.replication.startswith("Verify") for peer in replica.peers for volume in peer.volumes)


def out_of_sync_kib(replica: Replica) -> int:
    """Return how much differs, in KiB."""
    return sum(volume.out_of_sync_kib or 0 for peer in replica.peers for volume in peer.volumes)


def _print_results(host: Host, results: list[Comparison]) -> None:
    if not results:
        print("no resource is promoted on this node")
        return
    output.print_table(("resource", "size", "differs", "took", ""), map(_table_row, results))
    for result in results:
        if result.differs_kib:
            print(f"{result.resource}: {_describe_repair(LocalReplica(host, result.resource))}")


def _describe_repair(local: LocalReplica) -> str:
    """Return how the differences are copied. At a new connection DRBD 9 forgets them, and copies nothing."""
    name = local.resource
    if not commands.is_version_9(local.replica):
        steps = f"on the other node: drbdadm disconnect {name}, then drbdadm connect {name}"
        return f"the next connection copies the differences from the promoted replica ({steps})"
    differing = [peer.name for peer in local.replica.peers if any(each.out_of_sync_kib for each in peer.volumes)]
    targets = differing if local.replica.is_promoted else [local.node]
    steps = "; ".join(f"drbdadm invalidate-remote --reset-bitmap=no {name}:{target}" for target in targets)
    return f"to copy the differences, run on the promoted node: {steps}"


def _table_row(result: Comparison) -> tuple[str, ...]:
    differs = "-" if result.differs_kib is None else format_kib(result.differs_kib)
    return result.resource, format_kib(result.size_kib), differs, format_duration(result.seconds), result.trouble
