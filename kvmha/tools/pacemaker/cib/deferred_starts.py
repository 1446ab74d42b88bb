"""The constraints that keep a DRBD replica from starting on a node until its guest has migrated."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kvmha.tools.pacemaker.cib import Element, editor

PREFIX = "kvmha-defer-"


def add(root: Element, places: Iterable[tuple[str, str]]) -> None:
    """Ban clones from nodes."""
    for clone, node in places:
        name = editor.unused_id(root, f"{PREFIX}{clone}")
        location = root.makeelement("rsc_location", {"id": name, "rsc": clone, "node": node, "score": "-INFINITY"})
        editor.find_or_add_section(root, "constraints").append(location)


def list_clones(root: Element) -> set[str]:
    """Return the clones that have such a constraint."""
    return {location.get("rsc", "") for location in _list_constraints(root)}


def remove(root: Element, clones: Collection[str]) -> None:
    """Let these clones start again."""
    for location in _list_constraints(root):
        if location.get("rsc") in clones:
            editor.remove(location)


def _list_constraints(root: Element) -> list[Element]:
    locations = root.iterfind("configuration/constraints/rsc_location")
    return [location for location in locations if location.get("id", "").startswith(PREFIX)]
