"""The values of libvirt_*, and what this node's files tell of its guests."""

from __future__ import annotations

import functools
import threading
from collections.abc import Iterable

from kvmha.cluster.downtime import drill_store, outage_history
from kvmha.features.metrics.samples import Samples
from kvmha.host import CommandError, Host
from kvmha.policy.migration_prediction import RESULTS
from kvmha.policy.recovery.outage_end import NOT_YET
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.policy.values.histogram import OUTAGE_BOUNDS_S, make_histogram
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.migration import migration_checks, migration_totals
from kvmha.resources.virtual_domain.migration.migration_totals import MigrationTotals
from kvmha.store.files import OUTAGES
from kvmha.tools.libvirt import STATES, LibvirtSilent
from kvmha.tools.libvirt.statistics import DomainStatistics, StatisticsReader
from kvmha.tools.linux import proc_net

URI = "qemu:///system"
TIMEOUT_S = 2.5
"""Seconds for libvirt: less than a collector has, so that its silence is a value."""

GIVEN_UP_S = 86_400.0
"""Seconds after which a question that libvirt has not answered is asked again."""

OTHER_EXPORTER = 9177
"""The port of the libvirt exporters that there are; theirs are the same metrics."""

SEARCH_INTERVAL_S = 60.0
"""Seconds between two searches for such an exporter: the kernel goes through its whole table of connections."""

NO_MIGRATIONS = MigrationTotals()
NO_OUTAGES = make_histogram(OUTAGE_BOUNDS_S)

UNITS = {
    "bytes": "bytes_total",
    "requests": "requests_total",
    "time": "time_seconds_total",
    "packets": "packets_total",
    "errors": "errors_total",
    "drops": "drops_total",
    "capacity": "capacity_bytes",
}
"""How the names of metrics end, by the last word of libvirt's values."""


class LibvirtCollector:
    """Adds what libvirt counts of this node's domains.

    Invariant: one question at a time. Nothing ends a thread that waits for a stopped daemon, and every scrape would
    leave another one.
    """

    def __init__(self) -> None:
        self._question = threading.Lock()
        self._is_served = False
        self._next_search = 0.0

    def collect_unless_served(self, host: Host, samples: Samples) -> None:
        """Add it, unless another exporter on this node serves it."""
        if host.now() >= self._next_search:
            self._is_served = proc_net.is_listening(host, OTHER_EXPORTER)
            self._next_search = host.now() + SEARCH_INTERVAL_S
        if not self._is_served:
            self.collect(host, samples)

    def collect(self, host: Host, samples: Samples) -> None:
        """Add it. Raises CommandError."""
        try:
            domains = self._query(host)
        except CommandError:
            samples.add("libvirt_up", 0)
            raise
        samples.add("libvirt_up", 1)
        add_domains(domains, samples)

    def _query(self, host: Host) -> tuple[DomainStatistics, ...]:
        def query() -> tuple[DomainStatistics, ...]:
            if not self._question.acquire(blocking=False):
                raise LibvirtSilent("has not answered the last question yet")
            try:
                return StatisticsReader(host, URI, lambda: GIVEN_UP_S).query()
            finally:
                self._question.release()

        return host.call_with_timeout(query, what="libvirt", timeout=TIMEOUT_S)


def add_domains(domains: tuple[DomainStatistics, ...], samples: Samples) -> None:
    """Add the statistics of domains."""
    samples.add("libvirt_domains", len(domains))
    for domain in domains:
        guest = domain.name, domain.uuid
        prefix = "libvirt_domain_"
        samples.add(f"{prefix}state_code", domain.state, *guest)
        state = STATES[domain.state] if domain.state < len(STATES) else str(domain.state)
        samples.add(f"{prefix}info_state", domain.state, *guest, state)
        samples.add(f"{prefix}info_cpu_time_seconds_total", domain.cpu_s, *guest)
        samples.add(f"{prefix}info_virtual_cpus", domain.cpu_count, *guest)
        samples.add(f"{prefix}info_maximum_memory_bytes", domain.memory.get("maximum"), *guest)
        samples.add(f"{prefix}info_memory_usage_bytes", domain.memory.get("current_balloon"), *guest)
        for name in ("rss", "unused", "available", "usable"):
            samples.add(f"{prefix}memory_stats_{name}_bytes", domain.memory.get(name), *guest)
        for cpu, times in domain.cpus.items():
            for name, seconds in times.items():
                samples.add(f"{prefix}vcpu_{name}_seconds_total", seconds, *guest, cpu)
        for kind, devices in (("block", domain.disks), ("interface", domain.interfaces)):
            for device, counters in devices.items():
                for name, value in counters.items():
                    samples.add(_device_metric(kind, name), value, *guest, device)


@functools.cache
def _device_metric(kind: str, counter: str) -> str:
    direction, _, last = counter.rpartition("_")
    return "_".join(filter(None, ("libvirt_domain", kind, "stats", direction, UNITS[last])))


class HistoryCollector:
    """Adds what this node's files tell of migrations and outages."""

    def __init__(self) -> None:
        self._drills: tuple[object, ...] | None = None
        self._outages: tuple[MeasuredRecovery, ...] = ()

    def collect(self, host: Host, samples: Samples) -> None:
        """Add all of it."""
        migrations = migration_totals.read_all(host)
        for resource in host.list_names(started_domains.FOLDER):
            started = started_domains.read(host, resource)
            if started is None:
                continue
            samples.add("kvmha_guest_info", 1, resource, started.guest.name, started.guest.uuid)
            # Prometheus counts from a counter's first value on, so that has to be zero.
            migrations.setdefault(resource, NO_MIGRATIONS)
            samples.add("kvmha_outages_total", 0, resource, "failure")
            samples.add("kvmha_outage_seconds", NO_OUTAGES, resource)
        for resource, totals in migrations.items():
            for result in RESULTS:
                samples.add("kvmha_migrations_total", totals.results.get(result, 0), resource, result)
            for ending, count in migration_checks.read(host, resource).items():
                samples.add("kvmha_migration_checks_total", count, resource, ending)
            samples.add("kvmha_migration_bytes_total", totals.sent_bytes, resource)
            samples.add("kvmha_migration_throttled_seconds_total", totals.throttled_s, resource)
            samples.add("kvmha_migration_tcp_segments_total", totals.sent_segments, resource)
            samples.add("kvmha_migration_tcp_retransmissions_total", totals.resent_segments, resource)
            samples.add("kvmha_migration_seconds", totals.seconds, resource)
            samples.add("kvmha_migration_pause_seconds", totals.pause_seconds, resource)
        add_outages(self.outages(host), samples)

    def outages(self, host: Host) -> tuple[MeasuredRecovery, ...]:
        """Return the outages that this node knows; the reports of drills are read again only after a change."""
        paths = [OUTAGES.path, *map(drill_store.file_path, drill_store.list_ids(host))]
        drills = tuple((path, host.changed_at(path)) for path in paths if host.exists(path))
        if drills != self._drills:
            self._outages = outage_history.read_local_outages(host)
            self._drills = drills
        return self._outages


def add_outages(outages: Iterable[MeasuredRecovery], samples: Samples) -> None:
    """Add outages by guest and cause."""
    counts: dict[tuple[str, str], int] = {}
    seconds: dict[str, list[float]] = {}
    for outage in outages:
        cause = "failure" if outage.drill == outage_history.REAL_FAILURE else outage.drill
        counts[outage.guest, cause] = counts.get((outage.guest, cause), 0) + 1
        # A histogram cannot take a value back.
        if outage.ended_by != NOT_YET:
            seconds.setdefault(outage.guest, []).append(outage.seconds)
    for (guest, cause), count in counts.items():
        samples.add("kvmha_outages_total", count, guest, cause)
    for guest, durations in seconds.items():
        samples.add("kvmha_outage_seconds", make_histogram(OUTAGE_BOUNDS_S, durations), guest)
