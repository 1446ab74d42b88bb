"""What libvirt counts of all guests of this node, without waiting for any of them. Sizes are bytes, times seconds."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Mapping
from typing import Any

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.values.units import KIB
from kvmha.record import Record
from kvmha.tools.libvirt.connection import Connection, find_domain

AT_ONCE = 3
"""Calls for statistics at the same time. In one call libvirt asks one QEMU after the other; it allows five
(max_client_requests).
"""

KINDS = ("STATE", "BALLOON", "VCPU", "INTERFACE", "BLOCK")
"""Groups of statistics (virDomainStatsTypes)."""

NS = 1e9

CPU = {"time": ("time", NS), "wait": ("wait", NS), "delay": ("delay", NS)}
MEMORY = {
    "current_balloon": "current",
    "maximum": "maximum",
    "rss": "rss",
    "unused": "unused",
    "available": "available",
    "usable": "usable",
}
DISK = {
    "read_bytes": ("rd.bytes", 1),
    "read_requests": ("rd.reqs", 1),
    "read_time": ("rd.times", NS),
    "write_bytes": ("wr.bytes", 1),
    "write_requests": ("wr.reqs", 1),
    "write_time": ("wr.times", NS),
    "flush_requests": ("fl.reqs", 1),
    "flush_time": ("fl.times", NS),
    "capacity": ("capacity", 1),
}
INTERFACE = {
    f"{direction}_{name}": (f"{short}.{field}", 1)
    for direction, short in (("receive", "rx"), ("transmit", "tx"))
    for name, field in (("bytes", "bytes"), ("packets", "pkts"), ("errors", "errs"), ("drops", "drop"))
}
"""Names of values, and what libvirt calls them (virConnectGetAllDomainStats), with the number that they are divided by.
"""


class DomainStatistics(Record):
    """What is counted of one domain; what libvirt does not tell, or not now, is missing."""

    name: str
    uuid: str
    state: int
    """virDomainState: 1 running, 2 blocked, 3 paused, 4 shutting down, 5 off, 6 crashed, 7 asleep."""
    cpu_s: float | None = None
    cpu_count: int | None = None
    memory: Mapping[str, float] = {}
    cpus: Mapping[str, Mapping[str, float]] = {}
    """By the number of the virtual processor; ``delay`` is what other processes of the host took from it."""
    disks: Mapping[str, Mapping[str, float]] = {}
    """By target: vda."""
    interfaces: Mapping[str, Mapping[str, float]] = {}
    """By the host's name for them: vnet0."""


class StatisticsReader(Connection):
    """A connection that only reads, so that it needs no right but to use libvirt's read-only socket."""

    is_read_only = True

    def query(self, kinds: tuple[str, ...] = KINDS) -> tuple[DomainStatistics, ...]:
        """Return the statistics of all domains. Raises LibvirtError.

        The flag NOWAIT leaves out what would have to wait for a guest that is being moved or does not answer.
        """

        def query(libvirt: Any, connection: Any) -> tuple[DomainStatistics, ...]:
            wanted = _select_kinds(libvirt, kinds)
            domains = connection.listAllDomains()
            flags = libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT
            # A domain that has ended since is left out by libvirt.
            calls = [
                functools.partial(connection.domainListGetStats, domains[first::AT_ONCE], wanted, flags)
                for first in range(min(AT_ONCE, len(domains)))
            ]
            calls.append(functools.partial(_query_cpu_times_ns, libvirt, domains))
            parts: list[Any] = self._host.call_in_parallel(calls, what="libvirt", timeout=self._left())
            for part in parts:
                if isinstance(part, BaseException):
                    raise part
            cpu_ns = parts.pop()
            return tuple(
                parse(domain.name(), domain.UUIDString().lower(), statistics, cpu_ns.get(domain.name(), 0))
                for part in parts
                for domain, statistics in part
            )

        return self._call(query, limit=None)

    def query_guest(self, guest: GuestIdentity) -> DomainStatistics | None:
        """Return the statistics of one guest; None if it is not active here. Raises LibvirtError."""

        def query(libvirt: Any, connection: Any) -> DomainStatistics | None:
            domain = find_domain(libvirt, connection, guest)
            if domain is None or domain.ID() < 0:
                return None
            flags = libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT
            for _, answer in connection.domainListGetStats([domain], _select_kinds(libvirt, KINDS), flags):
                cpu_ns = _query_cpu_times_ns(libvirt, [domain]).get(domain.name(), 0)
                return parse(domain.name(), domain.UUIDString().lower(), answer, cpu_ns)
            return None

        return self._call(query)


def _select_kinds(libvirt: Any, kinds: tuple[str, ...]) -> int:
    return sum(getattr(libvirt, f"VIR_DOMAIN_STATS_{name}") for name in set(kinds))


def _query_cpu_times_ns(libvirt: Any, domains: list[Any]) -> dict[str, int]:
    """Return the processor time of domains by name; 0 for one that does not run.

    virDomainGetInfo reads it from /proc. For the statistics CPU_TOTAL libvirt 9.0 also asks QEMU, ten times as long.
    """
    by_name = {}
    for domain in domains:
        # It may have ended since.
        with contextlib.suppress(libvirt.libvirtError):
            by_name[domain.name()] = domain.info()[4]
    return by_name


def parse(name: str, uuid: str, answer: Mapping[str, Any], cpu_ns: int) -> DomainStatistics:
    """Read what libvirt says of one domain: names such as ``block.0.rd.bytes``, and their numbers."""
    cpus = {
        str(number): _read(answer, f"vcpu.{number}", CPU)
        for number in range(answer.get("vcpu.maximum", 0))
        if f"vcpu.{number}.state" in answer
    }
    return DomainStatistics(
        name=name,
        uuid=uuid,
        state=answer.get("state.state", 0),
        cpu_s=cpu_ns / NS or None,
        cpu_count=answer.get("vcpu.current"),
        memory={
            field: float(answer[f"balloon.{theirs}"] * KIB)
            for field, theirs in MEMORY.items()
            if f"balloon.{theirs}" in answer
        },
        cpus=cpus,
        disks=_read_devices(answer, "block", DISK),
        interfaces=_read_devices(answer, "net", INTERFACE),
    )


def _read_devices(
    answer: Mapping[str, Any], kind: str, fields: Mapping[str, tuple[str, float]]
) -> dict[str, Mapping[str, float]]:
    return {
        answer[f"{kind}.{number}.name"]: _read(answer, f"{kind}.{number}", fields)
        for number in range(answer.get(f"{kind}.count", 0))
        if f"{kind}.{number}.name" in answer
    }


def _read(answer: Mapping[str, Any], prefix: str, fields: Mapping[str, tuple[str, float]]) -> dict[str, float]:
    return {
        name: answer[f"{prefix}.{theirs}"] / divisor
        for name, (theirs, divisor) in fields.items()
        if f"{prefix}.{theirs}" in answer
    }
