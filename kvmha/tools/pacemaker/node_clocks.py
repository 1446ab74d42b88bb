"""The other nodes' clocks, compared through a private attribute, and the time for the end dates of rules.

Each node publishes its time of day. A reader sees that later, so it learns that a clock is ahead at least so far, and
never finds a right one wrong. It publishes that too, which tells the other node that the reader's clock is behind.

The clocks are kept as their times at zero of this node's monotonic clock: a jump of its own shows at once.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from kvmha.host import Host
from kvmha.record import Record
from kvmha.store.attributes import CLOCK
from kvmha.store.files import CLOCKS
from kvmha.tools.pacemaker import node_attributes

TOLERANCE_S = 10.0

SEEN_WITHIN_S = 30.0
"""Two turns of the watch: by so much a difference may be larger than it was found."""

JUMP_S = 2.0

RENEW_S = 3600
"""Clocks drift. The watch wakes every hour for this."""


class Reading(Record):
    """What a node publishes."""

    zero: int
    """Its time of day at zero of its monotonic clock, which changes with each boot and each jump."""
    at: int
    ahead: Mapping[str, int] = {}
    """By NODE@ZERO, the seconds that other clocks are ahead."""


class Comparison(Record):
    """What this node knows of the others' clocks."""

    own: Reading = Reading(zero=0, at=0)
    readings: Mapping[str, Reading] = {}
    bounds: Mapping[str, float] = {}
    """By node, the earliest time that its clock can have had at this node's zero."""
    zeros: Mapping[str, float] = {}
    """The same as well as it is known: this node's own, unless one of the two has found a difference."""


def compare(host: Host, here: str) -> None:
    """Read the others' times, and publish this node's if anybody needs it anew. Raises CommandError, OSError."""
    before = _read(host)
    texts = node_attributes.of_all_nodes(host, CLOCK)
    readings = {node: reading for node, text in texts.items() if node != here and (reading := _parse(text))}
    now, uptime = host.wall_clock(), host.now()
    zero = before.own.zero if abs(now - uptime - before.own.zero) < JUMP_S else round(now - uptime)
    bounds, zeros, ahead = {}, {}, {}
    for node, reading in readings.items():
        seen = before.readings.get(node)
        bounds[node] = before.bounds[node] if seen and seen.at == reading.at else reading.at - uptime
        zeros[node] = float(zero - reading.ahead.get(f"{here}@{zero}", 0))
        if bounds[node] - zero > TOLERANCE_S:
            zeros[node] = bounds[node]
            ahead[f"{node}@{reading.zero}"] = round(bounds[node] - zero)
    is_same = (zero, _list_zeros(readings)) == (before.own.zero, _list_zeros(before.readings))
    is_current = is_same and here in texts and now // RENEW_S == before.own.at // RENEW_S
    own = Reading(zero=zero, at=before.own.at if is_current else int(now), ahead=ahead)
    if _format(own) != texts.get(here):
        node_attributes.write(host, CLOCK, _format(own))
    after = Comparison(own=own, readings=readings, bounds=bounds, zeros=zeros)
    if after != before:
        CLOCKS.write(host, after)


def read_differences(host: Host) -> dict[str, float]:
    """Return by node the seconds that its clock is ahead of this one, or behind if negative; none that agrees."""
    own = host.wall_clock() - host.now()
    return {node: zero - own for node, zero in sorted(_read(host).zeros.items()) if abs(zero - own) > TOLERANCE_S}


def read_latest(host: Host) -> float:
    """Return the time of the clock that is furthest ahead.

    Pacemaker judges a rule by the coordinator's clock, crm_simulate by its own node's, and any node may become the
    coordinator. What is dated from this time ends early on none of them.
    """
    ahead = (seconds + SEEN_WITHIN_S for seconds in read_differences(host).values() if seconds > 0)
    return host.wall_clock() + max(ahead, default=0.0)


def _list_zeros(readings: Mapping[str, Reading]) -> dict[str, int]:
    return {node: reading.zero for node, reading in readings.items()}


def _read(host: Host) -> Comparison:
    return CLOCKS.read(host, Comparison) or Comparison()


def _format(reading: Reading) -> str:
    return " ".join((f"{reading.at}@{reading.zero}", *(f"{key}={by}" for key, by in sorted(reading.ahead.items()))))


def _parse(text: str) -> Reading | None:
    with contextlib.suppress(ValueError):
        first, *others = text.split()
        at, zero = first.split("@")
        ahead = {key: int(seconds) for key, seconds in (word.split("=") for word in others)}
        return Reading(zero=int(zero), at=int(at), ahead=ahead)
    return None
