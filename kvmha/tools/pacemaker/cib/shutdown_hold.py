"""The hold: bans that keep resources stopped while the cluster shuts down, and that end by themselves.

They leave target-role alone, so what was stopped on purpose stays stopped. Each node that shuts down moves their end
ahead by its own clock, and none moves it back: the coordinator, whose clock counts, never sees them expire meanwhile.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.tools.pacemaker.cib import Element, editor, move_constraint
from kvmha.tools.pacemaker.crm_mon import parse_time

PREFIX = "kvmha-shutdown-"

SINCE = "-since-"
"""Before the time at the end of a rule's id."""

LEASE_S = 600
"""Seconds after which a hold ends that nobody renews. It is renewed when half of that is left."""


def hold(root: Element, roles: Mapping[str, str], *, now: float) -> None:
    """Ban resources from all nodes, each in this role or, without one, in any; renew all bans that end soon."""
    held = list_held(root)
    for resource, role in roles.items():
        if resource in held or editor.find_element(root, resource) is None:
            continue
        name = editor.unused_id(root, f"{PREFIX}{resource}")
        location = root.makeelement("rsc_location", {"id": name, "rsc": resource})
        editor.find_or_add_section(root, "constraints").append(location)
        attributes = {"id": f"{name}{SINCE}{int(now)}", "score": "-INFINITY", **({"role": role} if role else {})}
        location.append(root.makeelement("rule", attributes))
    for rule in (rule for location in _list_bans(root) for rule in location.iterchildren("rule")):
        if _read_end(rule) < now + LEASE_S / 2:
            for old in list(rule):
                rule.remove(old)
            move_constraint.add_end_date(rule, int(now) + LEASE_S)


def read_end(root: Element) -> float:
    """Return until when the hold counts, in seconds since 1970; 0 if there is none."""
    return max(map(_read_end, _list_bans(root)), default=0.0)


def read_beginning(root: Element) -> float | None:
    """Return when the hold was written, in seconds since 1970; None if no id of its rules tells."""
    times = (rule.get("id", "").rpartition(SINCE)[2] for ban in _list_bans(root) for rule in ban.iterchildren("rule"))
    return min((float(time) for time in times if time.isdecimal()), default=None)


def list_held(root: Element) -> set[str]:
    """Return the resources that the hold names, also after its end."""
    return {location.get("rsc", "") for location in _list_bans(root)}


def release(root: Element) -> None:
    """Remove the hold; none is fine."""
    for location in _list_bans(root):
        editor.remove(location)


def _list_bans(root: Element) -> list[Element]:
    return [location for location in root.iter("rsc_location") if location.get("id", "").startswith(PREFIX)]


def _read_end(element: Element) -> float:
    return max((parse_time(date.get("end", "")) or 0.0 for date in element.iter("date_expression")), default=0.0)
