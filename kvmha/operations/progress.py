"""How far a long backup or restore is, and the time left."""

from __future__ import annotations

from kvmha.policy.formats import format_bytes, format_duration

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host

    Say = Callable[[str], object]

FIRST_S, INTERVAL_S = 5.0, 30.0


def say_nothing(_line: str) -> None:
    """Be the listener of work that nobody waits for."""


class Progress:
    """Says a line now and then; nothing about work that is over within seconds."""

    def __init__(self, host: Host, say: Say, what: str, total: int) -> None:
        self._host, self._say, self._what, self._total = host, say, what, total
        self._begun = host.now()
        self._next = self._begun + FIRST_S
        self.done = 0

    def update(self, done: int) -> None:
        """Take note of how many bytes are done."""
        now, self.done = self._host.now(), done
        if now < self._next or not 0 < done < self._total:
            return
        self._next = now + INTERVAL_S
        percent, left = 100 * done // self._total, format_duration((now - self._begun) * (self._total - done) / done)
        # The first bytes tell nothing of the rate.
        self._say(f"{self._what}: {percent} % of {format_bytes(self._total)}" + f", about {left} left" * bool(percent))

    def add(self, size: int) -> None:
        """Take note of some more bytes."""
        self.update(self.done + size)
