"""Tell handlers/has-work until when a timer has nothing to do, so that its service starts no command.

Before each run, has-work writes what it sees of the configuration, this node's guests and its snapshots to TIMER.seen.
TIMER.rest has two times, and below them that text as it was before the run. The timer rests only between those times,
and while has-work sees the same. So a change during the run ends the rest too.
"""

from __future__ import annotations

from kvmha.host import Host, read_or_empty

FOLDER = "/run/kvmha"

BACKUP = "backup"
SNAPSHOT = "snapshot"
SURVIVOR = "survivor"

LONGEST_S = 3600
"""Seconds of a rest at most, for what has-work does not see, such as a program that was installed."""


class TimerRest:
    """The rest that may follow a run of a timer; made before that run reads anything."""

    def __init__(self, host: Host, timer: str) -> None:
        self._host = host
        self._timer = timer
        self.began_at = host.wall_clock()
        self._seen = self._read_seen()

    @property
    def is_possible(self) -> bool:
        """Whether has-work has looked before this run."""
        return bool(self._seen)

    def last_until(self, due_at: float) -> None:
        """Have the timer rest until that time of the wall clock. A failure only costs the next start."""
        path = f"{FOLDER}/{self._timer}.rest"
        until = min(due_at, self.began_at + LONGEST_S)
        try:
            self._host.write(path, f"{int(self.began_at)} {int(until)}\n{self._seen}")
            if self._read_seen() != self._seen:
                self._host.remove(path)
        except OSError:
            return

    def _read_seen(self) -> str:
        return read_or_empty(self._host, f"{FOLDER}/{self._timer}.seen")


def is_resting(host: Host, timer: str, seen: str, now: int) -> bool:
    """Note what has-work sees, and tell whether the timer rests."""
    if not note_seen(host, f"{FOLDER}/{timer}.seen", seen):
        return False
    try:
        times, _, before = host.read(f"{FOLDER}/{timer}.rest").partition("\n")
        begin, end = map(int, times.split())
    except (OSError, ValueError):
        return False
    return begin <= now < end and before == seen


def note_seen(host: Host, path: str, seen: str) -> bool:
    """Write what has-work sees, and tell whether that has worked. In a full /run no earlier text stays."""
    try:
        host.remove(path)
        host.write(path, seen)
    except OSError:
        return False
    return True


def end_rest(host: Host, timer: str) -> None:
    """Have the timer run next time, also if a run is just about to begin a rest. Raises OSError."""
    for path in (f"{FOLDER}/{timer}.seen", f"{FOLDER}/{timer}.rest"):
        if host.exists(path):
            host.remove(path)
