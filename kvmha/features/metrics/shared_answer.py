"""An answer that is expensive, for all who ask within some seconds."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Generic, TypeVar

from kvmha.host import Host

T = TypeVar("T")

FRESH_S = 5.0
"""How long an answer serves later clients."""


class SharedAnswer(Generic[T]):
    """A value for all who ask: it is made again when it is older than FRESH_S, and never twice at one time."""

    def __init__(self, host: Host, make: Callable[[], T]) -> None:
        self._host = host
        self._make = make
        self._lock = threading.Lock()
        self._last: tuple[T, float] | None = None

    def __call__(self) -> T:
        """Return the value. Raises what making it raises."""
        with self._lock:
            if self._last is None or self._host.now() - self._last[1] >= FRESH_S:
                self._last = self._make(), self._host.now()
            return self._last[0]
