"""Measure how busy a guest is, from any node: libvirt is asked where the guest runs, by one connection."""

from __future__ import annotations

import functools
import math
from collections.abc import Iterator, Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config import failures
from kvmha.actions.guest_config.change import find_guest
from kvmha.actions.guest_data.running_guest import find_identity
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.guest_identity import effective_params
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.guests.guest_load import GuestCounters, GuestLoad, compute_load
from kvmha.remedy import about, advise
from kvmha.tools.libvirt import import_binding
from kvmha.tools.libvirt.statistics import DomainStatistics, StatisticsReader

# Seconds of a measurement, of that for a list, and for a node's answer on all its guests.
INTERVAL_S = 3.0
SHORT_S = 1.0
ANSWER_S = 5.0

ROUNDS = 5
"""After so many measurements of all guests the cluster is asked again for its guests and nodes."""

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
    raise UserError(about(name, "does not run on the node that the cluster reports"), "see " + advise("kvmha status"))


def _watch_on_node(host: Host, name: str) -> Iterator[tuple[str, GuestLoad]]:
    """Yield the same until the guest leaves its node."""
    live = LiveCluster(host).require()
    find_guest(live.records, name)
    node = failures.find_node(live.root, live.status.resource(name))
    if not node:
        raise UserError(about(name, "does not run"), advise(f"kvmha guest start {name}", "starts it"))
    uri = libvirt_access.node_uri(host, effective_params(live.records, name), node)
    reader = StatisticsReader(host, uri, lambda: libvirt_access.LIBVIRT_TIMEOUT_S)
    guest = find_identity(host, live.records, name)
    before = None
    for _ in host.poll(math.inf, INTERVAL_S):
        statistics = reader.query_guest(guest)
        if statistics is None:
            return
        counters = _read_counters(statistics, host.now())
        if before is not None:
            yield node, compute_load(before, counters)
        before = counters


def watch_all(host: Host, interval_s: float = INTERVAL_S) -> Iterator[list[tuple[str, str, GuestLoad]]]:
    """Yield name, node and load of all guests that run, every few seconds: one connection and one question a node.

    The guests of a node that does not answer are left out, and so is one that has just started or moved.
    """
    readers: dict[str, StatisticsReader] = {}
    before: dict[tuple[str, str], GuestCounters] = {}
    for number, _ in enumerate(host.poll(math.inf, interval_s)):
        if number % ROUNDS == 0:
            cluster = LiveCluster(host).require()
            live = cluster.records
            online = cluster.list_online()
            guests = {
                each.id: find_identity(host, live, each.id) for each in live.primitives() if each.agent in GUEST_AGENTS
            }
            names = {guest.uuid or guest.name: name for name, guest in guests.items()}
            params = effective_params(live, min(guests)) if guests else {}
            readers = {
                node: readers.get(node)
                or StatisticsReader(host, libvirt_access.node_uri(host, params, node), lambda: ANSWER_S)
                for node in online
                if guests
            }
        now = {
            (names[key], node): counters
            for node, by_key in _query_nodes(host, readers).items()
            for key, counters in by_key.items()
            if key in names
        }
        if number:
            yield [(*key, compute_load(before[key], now[key])) for key in sorted(now.keys() & before.keys())]
        before = now


def _query_nodes(host: Host, readers: dict[str, StatisticsReader]) -> dict[str, dict[str, GuestCounters]]:
    """Return by node the counters of its running domains, by name and by UUID; drop the readers that fail."""

    def query(reader: StatisticsReader) -> dict[str, GuestCounters]:
        domains = [domain for domain in reader.query() if domain.cpu_s is not None]
        return {key: _read_counters(domain, host.now()) for domain in domains for key in (domain.name, domain.uuid)}

    import_binding()
    calls = [functools.partial(query, reader) for reader in readers.values()]
    answers = dict(zip(readers, host.call_in_parallel(calls, what="libvirt", timeout=ANSWER_S + 1.0) if calls else ()))
    for node in (node for node, answer in answers.items() if isinstance(answer, BaseException)):
        del readers[node]
    return {node: answer for node, answer in answers.items() if not isinstance(answer, BaseException)}


def _read_counters(domain: DomainStatistics, now: float) -> GuestCounters:
    return GuestCounters(
        clock_s=now,
        cpu_s=domain.cpu_s,
        vcpus=domain.cpu_count,
        memory=domain.memory.get("current_balloon"),
        resident=domain.memory.get("rss"),
        read=_add_up(domain.disks, "read_bytes"),
        written=_add_up(domain.disks, "write_bytes"),
        received=_add_up(domain.interfaces, "receive_bytes"),
        sent=_add_up(domain.interfaces, "transmit_bytes"),
    )


def _add_up(devices: Mapping[str, Mapping[str, float]], counter: str) -> float | None:
    values = [device[counter] for device in devices.values() if counter in device]
    return sum(values) if values else None
