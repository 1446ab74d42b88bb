"""When the guests of a thin pool are paused for lack of room, and when they go on.

Invariant: a pool that does not grow pauses no guest, however full it is.
"""

from __future__ import annotations

from kvmha.record import Record

TIGHT_PERCENT = 95
"""From here on a pool is watched."""

KEEP_LIMIT_PERCENT = 90
"""In a pool that is fuller, the snapshots of timers are removed."""

AHEAD_S = 45.0
"""The room has to last for three runs of kvmha cluster watch."""

MOST_RESERVE = 4096
"""In blocks: 256 MiB of data in chunks of 64 KiB, and 16 MiB of metadata."""


class Space(Record):
    """The data or the metadata of a thin pool, in blocks."""

    used: int
    total: int

    @property
    def free(self) -> int:
        """The blocks that are left."""
        return self.total - self.used

    @property
    def reserve(self) -> int:
        """The blocks that are kept even from guests that write slowly."""
        return min(max(self.total // 100, 1), MOST_RESERVE)

    @property
    def is_tight(self) -> bool:
        """Whether it has to be watched."""
        return 100 * self.used >= TIGHT_PERCENT * self.total


def is_about_to_fill(space: Space, *, used_before: int, elapsed_s: float) -> bool:
    """Tell whether the guests have to pause, by what was used so many seconds ago."""
    growth = space.used - used_before
    return space.is_tight and growth > 0 and space.free < max(space.reserve, growth * AHEAD_S / elapsed_s)


def has_room_again(space: Space, *, free_at_pause: int) -> bool:
    """Tell whether paused guests may go on. That they have stopped writing is no reason."""
    return not space.is_tight or space.free >= free_at_pause + space.reserve


def list_extensions(size: int, free: int) -> list[int]:
    """Return the bytes by which to extend a part of a pool, in the order in which they are tried.

    A pool never shrinks, so it gets an eighth at a time. LVM may need more than it adds: for a mirror, or for metadata.
    """
    most = min(size // 8, free)
    return [more for more in (most // 512 * 512, most // 1024 * 512, most // 2048 * 512) if more]
