"""Measure how busy a guest is, from any node: libvirt is asked where the guest runs, by one connection."""

from __future__ import annotations

import math

from kvmha.admission import libvirt_access, safety
from kvmha.changes import failures
from kvmha.changes.change import find_guest
from kvmha.changes.guest_store import query_cluster
from kvmha.errors import UserError
from kvmha.gather.guest_identity import effective_params
from kvmha.guest_data.running_guest import find_identity
from kvmha.policy.guest_load import GuestCounters, compute_load
from kvmha.tools.libvirt.statistics import StatisticsReader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from kvmha.host import Host
    from kvmha.policy.guest_load import GuestLoad
    from kvmha.tools.libvirt.statistics import DomainStatistics

INTERVAL_S = 3.0

LOOKS = 5
"""How often the guest is looked for in vain: the cluster learns of a migration or a crash a moment after libvirt."""


def watch_load(host: Host, name: str) -> Iterator[tuple[str, GuestLoad]]:
    """Yield a guest's node and its load every few seconds, also after it has moved.

    Raises UserError once it does not run, CommandError.
    """
    misses = 0
    while misses < LOOKS:
        misses += 1
        for sample in _watch_on_node(host, name):
            misses = 0
            yield sample
        host.sleep(INTERVAL_S)
    raise UserError(f"{name}: does not run where the cluster has it (see kvmha status)")


def _watch_on_node(host: Host, name: str) -> Iterator[tuple[str, GuestLoad]]:
    """Yield the same until the guest leaves its node."""
    live = query_cluster(host)
    find_guest(live.records, name)
    node = failures.find_node(live.root, safety.query_status(host).resource(name))
    if not node:
        raise UserError(f"{name}: does not run (kvmha guest start {name} starts it)")
    uri = libvirt_access.node_uri(host, effective_params(live.records, name), node)
    reader = StatisticsReader(host, uri, lambda: libvirt_access.LIBVIRT_TIMEOUT_S)
    guest, before = find_identity(host, live.records, name), None
    for _ in host.poll(math.inf, INTERVAL_S):
        statistics = reader.query_guest(guest)
        if statistics is None:
            return
        counters = _read_counters(statistics, host.now())
        if before is not None:
            yield node, compute_load(before, counters)
        before = counters


def _read_counters(domain: DomainStatistics, now: float) -> GuestCounters:
    return GuestCounters(
        clock_s=now, cpu_s=domain.cpu_s, vcpus=domain.cpu_count, memory=domain.memory.get("current_balloon"),
        resident=domain.memory.get("rss"), read=_add_up(domain.disks, "read_bytes"),
        written=_add_up(domain.disks, "write_bytes"), received=_add_up(domain.interfaces, "receive_bytes"),
        sent=_add_up(domain.interfaces, "transmit_bytes"),
    )  # fmt: skip


def _add_up(devices: Mapping[str, Mapping[str, float]], counter: str) -> float | None:
    values = [device[counter] for device in devices.values() if counter in device]
    return sum(values) if values else None
