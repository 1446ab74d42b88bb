"""How far a long copy is, and the time left: a bar on a terminal, and elsewhere a line now and then."""

from __future__ import annotations

import contextlib
import shutil
import sys
from collections.abc import Callable

from kvmha.host import Host
from kvmha.policy.values.formats import format_bytes, format_duration

Say = Callable[[str], object]

FIRST_S = 5.0
INTERVAL_S = 30.0

BAR_INTERVAL_S = 1.0
BAR_COLUMNS = 20

CLEAR_LINE = "\x1b[K"

_bars: list[str] = []
"""The bar that the terminal shows, if any; the cursor stands at its beginning."""


def say_nothing(_line: str) -> None:
    """Be the listener of work that nobody waits for."""


def clear_bar() -> None:
    """Make room on the terminal for a line."""
    if _bars:
        _bars.clear()
        _draw("")


def _draw(text: str) -> None:
    with contextlib.suppress(OSError):
        print(f"{CLEAR_LINE}{text}\r", end="", file=sys.stderr, flush=True)


class Progress:
    """The progress of one copy; nothing is shown of work that is over within seconds."""

    def __init__(self, host: Host, say: Say, what: str, total: int = 0) -> None:
        self._host = host
        self._say = say
        self._what = what
        self._total = total
        self._has_bar = say is not say_nothing and sys.stderr.isatty()
        self._begun = host.now()
        self._next = self._begun + FIRST_S
        self.done = self._skipped = 0

    @property
    def is_due(self) -> bool:
        """Whether an update would be shown now: for callers to whom it costs a query."""
        return self._host.now() >= self._next

    def skip(self, done: int) -> None:
        """Take note of the bytes that an earlier run has done; they tell nothing of the rate."""
        self.done = self._skipped = done

    def update(self, done: int, total: int = 0) -> None:
        """Take note of how many bytes are done, and of how many there are if that has changed."""
        now = self._host.now()
        self.done = done
        self._total = total or self._total
        if done >= self._total:
            clear_bar()
        if now < self._next or not self._skipped < done < self._total:
            return
        self._next = now + (BAR_INTERVAL_S if self._has_bar else INTERVAL_S)
        line = f"{100 * done // self._total} % of {format_bytes(self._total)}"
        # The first bytes tell nothing of the rate.
        if 100 * (done - self._skipped) >= self._total:
            line += (
                f", about {format_duration((now - self._begun) * (self._total - done) / (done - self._skipped))} left"
            )
        if not self._has_bar:
            self._say(f"{self._what}: {line}")
            return
        bar = ("#" * (BAR_COLUMNS * done // self._total)).ljust(BAR_COLUMNS, ".")
        _bars[:] = [f"{self._what}: [{bar}] {line}"[: shutil.get_terminal_size().columns - 1]]
        _draw(_bars[0])

    def add(self, size: int) -> None:
        """Take note of some more bytes."""
        self.update(self.done + size)
