"""Rules about the speed of the guests' storage, as `--measure` finds it."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import for_each_host, known_hosts
from kvmha.cluster.check.rule import NODES, NOTE, WARNING, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.host_facts import HostFacts
from kvmha.problem import Problem

SLOWER = 3.0
"""How much slower than its twin a file system is when that is a finding."""

LEAST_MS = 5.0
"""No guest feels a difference below it."""


def _check_slow_twin(facts: Facts) -> Iterator[Problem]:
    by_folder: dict[str, dict[str, float]] = {}
    for node, host in known_hosts(facts, "write_latency"):
        for latency in host.write_latency or ():
            by_folder.setdefault(latency.folder, {})[node] = latency.sync_ms
    for folder, times in by_folder.items():
        fastest = min(times.values())
        for node, sync_ms in times.items():
            if sync_ms >= LEAST_MS and sync_ms >= SLOWER * fastest:
                yield Problem(
                    subject=node,
                    said=f"{folder} writes {sync_ms / fastest:.0f} times as slowly as on another node: guests are "
                    "slow after a failover",
                    chain=", ".join(f"{name}: {each:.1f} ms" for name, each in times.items()),
                    by_hand=(f"smartctl -a on the disks of {node}; and compare the write cache of their controllers",),
                )


@for_each_host("write_latency")
def _show_write_latency(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for latency in host.write_latency or ():
        yield Problem(
            subject=node,
            said=f"a write to {latency.folder} is on the disk after {latency.sync_ms:.1f} ms in 99 of 100 cases",
            chain="fio, 4 KiB, each write followed by fdatasync, 30 s",
        )


RULES = in_area(
    "storage",
    Rule(
        id="slow-twin",
        severity=WARNING,
        needs=(NODES,),
        find=_check_slow_twin,
        looks_at="The write latency of the guests' file systems against that on the other nodes, with --measure.",
        why="A disk that fails slowly, or a controller without its battery, shows only under load.",
    ),
    Rule(
        id="write-latency",
        severity=NOTE,
        needs=(NODES,),
        find=_show_write_latency,
        looks_at="The write latency itself, with --measure.",
        why="Databases in guests wait that long for each transaction.",
    ),
)
