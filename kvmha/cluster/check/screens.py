"""The rule about guests whose screen and keyboard are open to whoever reaches their port."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from kvmha.cluster.check.rule import CIB, NODES, WARNING, Rule, find_unknown_nodes, in_area
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import KEPT, definition_path
from kvmha.policy.values.formats import format_list
from kvmha.problem import PROTECTION, Problem
from kvmha.remedy import advise, advise_step
from kvmha.store.blocks import DEFINITIONS
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.cib import own_properties


def _check_open_screen(facts: Facts) -> Iterator[Problem]:
    yield from find_unknown_nodes(facts, "definitions")
    for guest in facts.guests:
        path = definition_path(guest.resource.params)
        seen = facts.list_definitions(path)
        kinds = sorted({kind for each in seen for kind in each.open_screens})
        kinds = [kind for kind in kinds if kind not in _find_passwords(facts, path)]
        restart = advise_step(f"kvmha guest restart {guest.id}", "the port is open until then")
        change = (
            advise(f"kvmha guest set {guest.id} -- --edit all --graphics listen=none")
            if path.startswith(KEPT)
            else f"in <graphics> of {path}, on every node: <listen type='none'/>, and no port, autoport or listen"
        )
        if kinds or any(each.runs_with_open_screen for each in seen):
            yield Problem(
                subject=guest.id,
                said="its screen listens without a password: whoever reaches the port can see it, and type",
                chain=f"<graphics> of the type {format_list(kinds)}" if kinds else "it runs with an older definition",
                by_hand=(change, restart) if kinds else (restart,),
            )


def _find_passwords(facts: Facts, path: str) -> Collection[str]:
    """Return the types of a guest's screens whose passwords the cluster keeps apart from its definition."""
    if facts.cib is None or not path.startswith(KEPT):
        return ()
    try:
        stored = guest_definitions.from_properties(own_properties.read(facts.cib, DEFINITIONS))
    except guest_definitions.DefinitionsError:
        return ()
    kept = stored.get(path.removeprefix(KEPT))
    return [kind for kind, password in kept.passwords.items() if password] if kept is not None else ()


RULES = in_area(
    "guests",
    Rule(
        id="open-screen",
        severity=WARNING,
        blocks=(PROTECTION,),
        needs=(CIB, NODES),
        find=_check_open_screen,
        looks_at="VNC and SPICE of each guest, in its definition and as it runs: a port without a password.",
        why="Screen and keyboard are root in most guests. `kvmha guest console` needs no port.",
    ),
)
