"""The guests of a configuration whose definitions do not go together."""

from __future__ import annotations

from kvmha.cluster.facts.records import GUEST_AGENTS, Facts, definition_path
from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.policy.guests import guest_uses
from kvmha.policy.guests.guest_uses import Conflict


def find_conflicts(facts: Facts) -> tuple[Conflict, ...]:
    """Return the conflicts that any node sees, by the names of the resources.

    Guests that never run on one node may have the same port or device.
    """
    names: dict[str, str] = {}
    for guest in facts.resources(GUEST_AGENTS):
        # Two resources for one definition have a rule of their own.
        names.setdefault(definition_path(guest.params), guest.id)
    conflicts = dict.fromkeys(
        conflict
        for node in facts.nodes
        for conflict in guest_uses.find_conflicts(
            {names[each.path]: each.claims for each in node.definitions or () if each.path in names}
        )
    )
    return tuple(each for each in conflicts if each.code != guest_uses.SAME_ON_NODE or can_meet(facts, each))


def can_meet(facts: Facts, conflict: Conflict) -> bool:
    """Tell whether the cluster may run the two guests on one node at a time."""
    pair = {conflict.guest, conflict.other}
    colocations = facts.cib.colocations if facts.cib is not None else ()
    is_apart = any({each.resource, each.with_resource} == pair and _is_never(each.score) for each in colocations)
    return not is_apart and has_common_node(facts, conflict)


def has_common_node(facts: Facts, conflict: Conflict) -> bool:
    """Tell whether there is a node that neither of the two guests is banned from."""
    pair = (conflict.guest, conflict.other)
    locations = facts.cib.locations if facts.cib is not None else ()
    banned = {each.node for each in locations if each.resource in pair and _is_never(each.score)}
    return not facts.node_names or not banned.issuperset(facts.node_names)


def _is_never(score: str) -> bool:
    return (parse_score(score) or 0) <= -INFINITY
