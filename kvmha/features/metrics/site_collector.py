"""The values of kvmha_site_*: the replicas of a standby, and the guests that are away from their home."""

from __future__ import annotations

from kvmha.actions.status import second_site
from kvmha.features.metrics.samples import Samples
from kvmha.host import Host
from kvmha.policy.sites.site import REPLICA, RETURNING, TAKEN, TAKING
from kvmha.policy.sites.site_status import SiteStatus


def collect_machine(host: Host, samples: Samples) -> None:
    """Add the site of a single machine that stands by. Raises UserError."""
    add_site(second_site.read_machine(host), samples, now=host.wall_clock())


def add_site(site: SiteStatus, samples: Samples, *, now: float) -> None:
    """Add a site, with its ages as they are now: the status of a cluster is kept for minutes."""

    def add_age(name: str, age_s: float | None, label: str) -> None:
        samples.add(name, None if age_s is None else age_s + max(now - site.at, 0.0), label)

    for guest in site.away:
        samples.add("kvmha_site_guest_away", 1, guest, site.standby)
    for guest in site.twice:
        samples.add("kvmha_site_guest_twice", 1, guest)
    for guest in site.one_site:
        samples.add("kvmha_site_guest_at_one_site", 1, guest)
    if not site.of:
        add_age("kvmha_site_answer_age_seconds", site.answer_age_s, site.standby)
        samples.add("kvmha_site_unanswered", site.is_unanswered, site.standby)
        return
    kept_up = [replica for replica in site.replicas if replica.is_kept_up]
    samples.add("kvmha_site_replicas", len(site.replicas), site.of)
    add_age("kvmha_site_pull_age_seconds", site.pull_age_s, site.of)
    samples.add("kvmha_site_pull_failed", site.is_pull_failing, site.of)
    samples.add("kvmha_site_line_bytes_per_second", site.line_rate, site.of)
    for repository in site.damage:
        samples.add("kvmha_backup_damaged", 1, repository)
    for replica in site.replicas:
        samples.add("kvmha_site_switch_unfinished", replica.is_switching, replica.guest)
        if replica.state == TAKEN:
            samples.add("kvmha_site_backup_failed", bool(replica.failure), replica.guest)
        for state in (REPLICA, TAKING, TAKEN, RETURNING):
            samples.add("kvmha_site_replica_state", replica.state == state, replica.guest, state)
        samples.add("kvmha_site_replica_removed", replica.is_removed, replica.guest)
        add_age("kvmha_site_replica_age_seconds", replica.age_s, replica.guest)
        add_age("kvmha_site_comparison_age_seconds", replica.comparison_age_s, replica.guest)
        add_age("kvmha_site_mended_age_seconds", replica.mended_age_s, replica.guest)
        add_age("kvmha_site_rehearsal_age_seconds", replica.rehearsal_age_s, replica.guest)
    for replica in kept_up:
        samples.add("kvmha_site_replica_limit_seconds", replica.limit_s, replica.guest)
        samples.add("kvmha_site_replica_failed", bool(replica.failure), replica.guest)
        samples.add("kvmha_site_replica_damaged", bool(replica.damage), replica.guest)
        samples.add("kvmha_site_replica_blocked", bool(replica.obstacle), replica.guest)
        samples.add("kvmha_site_change_bytes_per_second", replica.change_rate, replica.guest)
        samples.add("kvmha_site_rehearsal_passed", replica.has_passed, replica.guest)
        samples.add("kvmha_site_rehearsal_overdue", replica.is_rehearsal_overdue, replica.guest)
