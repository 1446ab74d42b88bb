"""The time by which something is old enough to be deleted: one that no jump of a clock has brought forward.

A clock that goes wrong and ahead, and one that was behind and is corrected, both jump forward. Such a jump is believed
only when this node has run for as long as the thing is kept. A long time without power looks the same.
"""

from __future__ import annotations

import contextlib
import itertools

from kvmha.host import Host
from kvmha.record import Record
from kvmha.store.files import CLOCK_JUMPS, CLOCK_NOTED
from kvmha.tools.pacemaker import node_clocks

NOTE_S = 1800.0
"""Seconds for which a note is new enough."""

JUMP_S = 10.0

REBOOT_S = 7200.0
"""Between two boots, a gap up to this is the time since the last note, and the reboot."""

MOST_JUMPS = 200


class Jump(Record):
    """A jump of the clock."""

    seconds: float
    """Negative if it went back."""
    age_s: float = 0.0
    """How long this node has run since."""


class ClockNote(Record):
    """This node's two clocks at one moment, and the jumps until then, the newest first."""

    at: float
    uptime_s: float
    jumps: tuple[Jump, ...] = ()


def read_earliest(host: Host, kept_s: float) -> float:
    """Return the time for judging what is kept so long: that of the earliest node, and without the recent jumps."""
    now = _advance(host, CLOCK_JUMPS.read(host, ClockNote))
    recent = (jump.seconds for jump in now.jumps if jump.age_s < kept_s)
    behind = (-seconds for seconds in node_clocks.read_differences(host).values())
    return now.at - max((0.0, *itertools.accumulate(recent), *behind))


def note(host: Host) -> None:
    """Note the clocks, so that a later jump shows, and the last one grows old. A failure only delays deletions."""
    before = CLOCK_JUMPS.read(host, ClockNote)
    now = _advance(host, before)
    has_jumped = any(jump.age_s == 0 for jump in now.jumps)
    if before is None or has_jumped or not CLOCK_NOTED.exists(host) or now.uptime_s - before.uptime_s >= NOTE_S:
        with contextlib.suppress(OSError):
            CLOCK_JUMPS.write(host, now)
            CLOCK_NOTED.write_text(host)


def _advance(host: Host, before: ClockNote | None) -> ClockNote:
    now = ClockNote(at=host.wall_clock(), uptime_s=host.now())
    if before is None:
        return now
    # Over a reboot this is too little, and never too much.
    run_s = now.uptime_s - before.uptime_s if now.uptime_s >= before.uptime_s else now.uptime_s
    jumps = [jump.replace(age_s=jump.age_s + run_s) for jump in before.jumps]
    seconds = now.at - before.at - run_s
    if not -JUMP_S <= seconds <= (JUMP_S if CLOCK_NOTED.exists(host) else REBOOT_S):
        jumps.insert(0, Jump(seconds=seconds))
    return now.replace(jumps=tuple(jumps[:MOST_JUMPS]))
