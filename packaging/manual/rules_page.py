"""Generate the tables of rules for docs/cluster-check.md."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.cluster.check import RULES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.cluster.check import Rule

TITLES = {
    "membership": "The ring and its links",
    "quorum": "Quorum",
    "fencing": "Fencing",
    "sbd": "sbd and the watchdog",
    "properties": "Properties and defaults",
    "guests": "Guests",
    "addresses": "Floating addresses",
    "drbd": "DRBD",
    "server rooms": "Server rooms",
    "tickets": "Tickets of a second site",
    "hosts": "The nodes themselves",
    "cold start": "What the cluster needs to start",
    "backup": "Backups",
    "recovery": "Recovery",
}


HOST_TITLES = {
    "storage": "The storage of the guests",
    "network": "The ways to the other nodes",
    "memory": "Memory",
    "machine": "The machine",
}


def markdown(rules: tuple[Rule, ...] = RULES, titles: Mapping[str, str] = TITLES) -> str:
    """Return a table of rules for each area."""
    out = []
    for area, title in titles.items():
        rows = [rule for rule in rules if rule.area == area]
        out += [f"### {title}", "", "| Rule | Severity | Looks at | Why |", "| --- | --- | --- | --- |"]
        out += [f"| `{rule.id}` | {rule.severity} | {rule.looks_at} | {rule.why} |" for rule in rows]
        out.append("")
    return "\n".join(out)
