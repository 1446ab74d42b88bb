"""The rule about disks whose cache ignores the guest's flushes."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, NODES, WARNING, Rule, find_unknown_nodes, in_area
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import KEPT, definition_path
from kvmha.policy.values.formats import format_list
from kvmha.problem import PROTECTION, Problem
from kvmha.remedy import advise, advise_step
from kvmha.tools.domain.disk_elements import LOSES_WRITES


def _check_unsafe_cache(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "definitions")
    for guest in facts.guests:
        path = definition_path(guest.resource.params)
        seen = facts.list_definitions(path)
        targets = sorted({target for each in seen for target in each.unsafe_caches})
        changes = (
            advise(f"kvmha guest set {guest.id} -- --edit target={target} --disk cache=none")
            if path.startswith(KEPT)
            else f"in <driver> of {target} in {path}, on every node: cache='none'"
            for target in targets
        )
        if targets or any(each.runs_with_unsafe_cache for each in seen):
            yield Problem(
                subject=guest.id,
                said=LOSES_WRITES,
                chain=f"<driver> of {format_list(targets)}" if targets else "it runs with an older definition",
                by_hand=(*changes, advise_step(f"kvmha guest restart {guest.id}", "flushes are ignored until then")),
            )


RULES = in_area(
    "guests",
    Rule(
        id="unsafe-cache",
        severity=WARNING,
        blocks=(PROTECTION,),
        needs=(CIB, NODES),
        find=_check_unsafe_cache,
        reads=("unsafe_caches",),
        looks_at="The cache of each written disk, in its guest's definition and as it runs.",
        why="With `cache='unsafe'` a guest takes for stored what is only in its node's memory.",
    ),
)
