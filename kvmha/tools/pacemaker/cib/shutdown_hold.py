"""The holds that keep resources stopped while the cluster shuts down, and that end by themselves.

They leave target-role alone, so what was stopped on purpose stays stopped. Each node that shuts down moves their end
ahead by its own clock, and none moves it back: the coordinator, whose clock counts, never sees them expire meanwhile.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.cluster.holds import SHUTDOWN
from kvmha.tools.pacemaker.cib import Element, editor, holds

SINCE = "-since-"
"""Before the time in a hold's note."""

LEASE_S = 600
"""Seconds after which a hold ends that nobody renews. It is renewed when half of that is left."""


def add(root: Element, roles: Mapping[str, str], *, now: float) -> None:
    """Ban resources from all nodes, each in this role or, without one, in any; renew all bans that end soon."""
    until = int(now) + LEASE_S
    held = list_held(root)
    for name, role in roles.items():
        if name not in held and editor.find_element(root, name) is not None:
            note = f"{SINCE}{int(now)}"
            holds.add(root, holds.CibHold(kind=SHUTDOWN, resource=name, until=until, role=role, note=note))
    ending = [hold for hold in holds.read(root, SHUTDOWN) if hold.last_date < now + LEASE_S / 2]
    holds.renew(root, ending, until)


def read_end(root: Element) -> float:
    """Return until when the holds count, in seconds since 1970; 0 if there is none."""
    return max((hold.last_date for hold in holds.read(root, SHUTDOWN)), default=0.0)


def read_beginning(root: Element) -> float | None:
    """Return when the first hold was written, in seconds since 1970; None if no note tells."""
    times = (hold.note.rpartition(SINCE)[2] for hold in holds.read(root, SHUTDOWN))
    return min((float(time) for time in times if time.isdecimal()), default=None)


def list_held(root: Element) -> set[str]:
    """Return the resources that have such a hold, also after its end."""
    return {hold.resource for hold in holds.read(root, SHUTDOWN)}


def release(root: Element) -> None:
    """Remove the holds; none is fine."""
    holds.remove(root, holds.read(root, SHUTDOWN))
