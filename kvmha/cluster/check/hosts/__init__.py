"""Check the hosts themselves, for `kvmha host check`: rules of the same kind as those about the configuration."""

from __future__ import annotations

from kvmha.cluster.check.hosts import (
    file_servers,
    machine,
    memory,
    network,
    replica_disks,
    storage_paths,
    storage_times,
    write_latency,
)
from kvmha.cluster.check.rule import Report, Rule, run_rules
from kvmha.cluster.facts import Facts

HOST_RULES: tuple[Rule, ...] = (
    *storage_times.RULES,
    *file_servers.RULES,
    *storage_paths.RULES,
    *replica_disks.RULES,
    *write_latency.RULES,
    *network.RULES,
    *memory.RULES,
    *machine.RULES,
)
"""All rules about hosts, in the order in which a report and the documentation show them."""


def check_hosts(facts: Facts) -> Report:
    """Return the findings about the hosts of a cluster, and what could not be checked."""
    findings, unknown, _, rule_count = run_rules(facts, HOST_RULES)
    return Report(
        source=facts.source,
        findings=tuple(findings),
        unknown=tuple(unknown),
        rules=rule_count,
        elsewhere=(),
        recovery=(),
    )
