"""The values of kvmha_*: how well the cluster and its guests are protected."""

from __future__ import annotations

import threading
from collections.abc import Callable

from kvmha.actions.status.cluster_status import SchedulerAnswers, gather_status
from kvmha.cluster.state import cluster_source
from kvmha.features.metrics.cluster_collectors import add_constraints
from kvmha.features.metrics.samples import Samples
from kvmha.features.metrics.site_collector import add_site
from kvmha.host import Host
from kvmha.policy import placement
from kvmha.policy.backups import backup_plan, backup_upkeep
from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.fencing import fencing_proof
from kvmha.policy.guests import run_state
from kvmha.policy.placement import PlacementCluster
from kvmha.policy.placement.host_fit import MEMORY
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.recovery import recovery_objectives, server_room_losses
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.policy.values.units import MIB
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL
from kvmha.record import Record
from kvmha.tools.pacemaker import cib
from kvmha.tools.qemu import qemu_process

LEVELS = {WELL: 0, REDUCED: 1, BAD: 2, UNKNOWN: 3}


# Seconds after which a status is gathered again behind a scrape, and after which a scrape waits for that, although
# Pacemaker tells nothing new: it does not know of a quorum device that no longer votes, nor of files that are gone.
RENEW_S = 115.0
KEPT_S = 180.0

RENEW_DELAY_S = 2.0
"""Seconds from a scrape to that gathering, which would slow down the other collectors."""


class GatheredStatus(Record):
    """The status of the cluster at one moment, and those of its metrics that are not ages."""

    pacemaker: str
    """The answer of crm_mon just before it was gathered."""
    domains: tuple[str, ...]
    """The status files of this node's libvirt then: Pacemaker tells nothing of a guest that somebody else starts."""
    at: float
    snapshot: ClusterSnapshot
    status: ProtectionStatus
    samples: Samples


class ProtectionCollector:
    """Adds what kvmha status says. To gather it costs several scrapes, so a scrape does that only after a change.

    ``query_pacemaker`` returns the answer of crm_mon, which is another one after each change of the cluster.
    """

    def __init__(
        self, query_pacemaker: Callable[[], str], outages: Callable[[Host], tuple[MeasuredRecovery, ...]]
    ) -> None:
        self._query_pacemaker = query_pacemaker
        self._outages = outages
        self._answers = SchedulerAnswers()
        self._gathering = threading.Lock()
        self._last: GatheredStatus | None = None

    def collect(self, host: Host, samples: Samples) -> None:
        """Add the status of the cluster, and its constraints. Raises CommandError, UserError."""
        pacemaker = self._query_pacemaker()
        last = self._last
        is_changed = last is None or (pacemaker, _list_domains(host)) != (last.pacemaker, last.domains)
        if last is None or is_changed or host.now() - last.at > KEPT_S:
            with self._gathering:
                last = self._last = self._gather(host, pacemaker)
        elif host.now() - last.at > RENEW_S:
            timer = threading.Timer(RENEW_DELAY_S, self._renew, (host, last))
            timer.daemon = True
            timer.start()
        samples.extend(last.samples)
        add_fence_proofs(last.snapshot, samples, now=host.wall_clock())
        add_backups(last.snapshot, samples, now=host.wall_clock())
        add_pools(last.status, samples, now=host.wall_clock())
        if last.status.site is not None:
            add_site(last.status.site, samples, now=host.wall_clock())
        add_recoveries(last.status, self._outages(host), samples, now=host.wall_clock())

    def _renew(self, host: Host, old: GatheredStatus) -> None:
        with self._gathering:
            if self._last is not old:
                return
            try:
                self._last = self._gather(host, old.pacemaker)
            except Exception:  # the next scrape gathers it, and reports the error
                self._last = None

    def _gather(self, host: Host, pacemaker: str) -> GatheredStatus:
        at = host.now()
        domains = _list_domains(host)
        samples = Samples()
        snapshot, status = gather_status(host, answers=self._answers, crm_mon_xml=pacemaker)
        add_constraints(cib.parse(self._answers.cib, cluster_source.LIVE), samples)
        add_status(snapshot, status, samples)
        return GatheredStatus(
            pacemaker=pacemaker, domains=domains, at=at, snapshot=snapshot, status=status, samples=samples
        )


def _list_domains(host: Host) -> tuple[str, ...]:
    try:
        return tuple(name for name in host.list_names(qemu_process.STATUS_FOLDER) if name.endswith(".xml"))
    except PermissionError:
        return ()


def add_status(snapshot: ClusterSnapshot, status: ProtectionStatus, samples: Samples) -> None:
    """Add the points of the status, its guests, and whether the loss of each node is survived."""
    samples.add("kvmha_protected", status.level == WELL)
    levels: dict[str, int] = {}
    for point in status.points:
        # There is one for each DRBD resource that is not well.
        levels[point.code] = max(levels.get(point.code, 0), LEVELS[point.level])
    for name, level in levels.items():
        samples.add("kvmha_point_level", level, name)
    kept_stopped = stopped_resources.find_kept_stopped(snapshot)
    for rule in status.failed_rules:
        samples.add("kvmha_check_failed", 1, rule)
    for guest in status.guests:
        samples.add("kvmha_guest_wanted", guest.name not in kept_stopped, guest.name)
        running_on = [node for node in guest.nodes if stopped_resources.is_running_on(snapshot, node)]
        samples.add("kvmha_guest_running", bool(running_on), guest.name)
        for name in running_on:
            samples.add("kvmha_guest_running_on", 1, guest.name, name)
        samples.add("kvmha_double_run", guest.name in status.double_runs, guest.name)
        samples.add("kvmha_guest_standstill", guest.run_state in run_state.STANDSTILLS, guest.name)
    cluster = placement.cluster_from_snapshot(snapshot)
    add_memory(cluster, samples)
    for plan in placement.plan_losses(cluster).plans:
        is_unknown = bool(plan.stranded) and all(guest.is_unknown for guest in plan.stranded)
        samples.add("kvmha_survives_loss", None if is_unknown else plan.holds, *plan.lost)
        missing_mib = [guest.short_mib for guest in plan.stranded if guest.short_mib is not None]
        if missing_mib or plan.holds:
            samples.add("kvmha_loss_missing_bytes", max(missing_mib, default=0) * MIB, *plan.lost)
    for loss in server_room_losses.judge_losses(snapshot):
        samples.add("kvmha_survives_server_room_loss", loss.is_survived, loss.server_room)


def add_memory(cluster: PlacementCluster, samples: Samples) -> None:
    """Add the memory that guests need and nodes have left, as it is counted for the loss of a node."""
    bins = placement.PlacementIndex(cluster).bins
    for guest, usage in bins.usages.items():
        samples.add("kvmha_guest_memory_bytes", usage[MEMORY] * MIB if usage else None, guest)
    for node, left in bins.left.items():
        if MEMORY in left and not bins.unknown[node]:
            samples.add("kvmha_node_free_bytes", left[MEMORY] * MIB, node)


def add_fence_proofs(snapshot: ClusterSnapshot, samples: Samples, *, now: float) -> None:
    """Add the proofs of fencing with their ages."""
    for proof in fencing_proof.judge_paths(snapshot.fence_paths, snapshot.fence_trials, now=now):
        path = proof.path.target, proof.path.device, proof.path.node
        samples.add("kvmha_fence_path_proven", proof.is_proven, *path)
        samples.add("kvmha_fence_proof_age_seconds", None if proof.trial is None else now - proof.trial.at, *path)
    for node in snapshot.members:
        cycles = [trial.cycled_at for trial in snapshot.fence_trials if trial.target == node.name and trial.cycled_at]
        last = max([*cycles, node.fenced_at or 0.0])
        samples.add("kvmha_power_cycle_age_seconds", now - last if last else None, node.name)


def add_backups(snapshot: ClusterSnapshot, samples: Samples, *, now: float) -> None:
    """Add the ages of the guests' backups; a stopped guest whose last writes are backed up has no limit."""
    for state in backup_plan.judge_backups(snapshot, now=now):
        samples.add("kvmha_backup_age_seconds", state.age_s, state.guest)
        samples.add("kvmha_backup_limit_seconds", state.limit_s if state.has_limit else None, state.guest)
        if state.proof is not None:
            samples.add("kvmha_backup_proof_age_seconds", now - state.proof.at, state.guest)
            if state.proof.has_passed or state.proof.has_failed:
                samples.add("kvmha_backup_proof_passed", state.proof.has_passed, state.guest)
    if snapshot.backups:
        for place in backup_upkeep.judge_repositories(snapshot.backups, now=now):
            samples.add("kvmha_backup_verified_age_seconds", place.verified_age_s, place.name)
            samples.add("kvmha_backup_verify_overdue", place.is_verify_overdue, place.name)
            samples.add("kvmha_backup_damaged", bool(place.damage), place.name)
            if place.name == backup_upkeep.OFFSITE:
                samples.add("kvmha_backup_copied_age_seconds", place.copied_age_s, place.name)
                samples.add("kvmha_backup_copy_overdue", place.is_copy_overdue, place.name)


def add_pools(status: ProtectionStatus, samples: Samples, *, now: float) -> None:
    """Add how full the pools are, and when they will be full."""
    for pool in status.pools:
        samples.add("kvmha_pool_level", LEVELS[pool.level], pool.name)
        samples.add("kvmha_pool_size_bytes", pool.size, pool.name)
        samples.add("kvmha_pool_used_bytes", pool.used, pool.name)
        for name, percent in (("used", pool.used_percent), ("metadata_used", pool.metadata_percent)):
            samples.add(f"kvmha_pool_{name}_ratio", None if percent is None else round(percent / 100, 4), pool.name)
        samples.add("kvmha_pool_promised_bytes", pool.promised, pool.name)
        samples.add("kvmha_pool_disks", pool.disks, pool.name)
        samples.add("kvmha_pool_full_in_seconds", pool.full_in_s, pool.name)
        samples.add("kvmha_pool_sample_age_seconds", pool.measured_at and now - pool.measured_at, pool.name)


def add_recoveries(
    status: ProtectionStatus, outages: tuple[MeasuredRecovery, ...], samples: Samples, *, now: float
) -> None:
    """Add the recovery time of each guest, as kvmha rto has it."""
    for entry in recovery_objectives.compare_recoveries(status.guests, outages, now=now):
        samples.add("kvmha_guest_recovery_seconds", entry.foretold_s, entry.guest, "predicted")
        samples.add("kvmha_guest_recovery_seconds", entry.last_s, entry.guest, "measured")
        samples.add("kvmha_guest_recovery_limit_seconds", entry.limit_s, entry.guest)
        if entry.limit_s is not None:
            is_kept = entry.verdict == recovery_objectives.KEEPS
            samples.add("kvmha_guest_recovery_limit_kept", is_kept, entry.guest)
