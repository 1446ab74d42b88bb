"""Show how far a lab has come up."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator

from kvmha.host import Host

Progress = Callable[[str, str], None]


class PhaseTimes:
    """Passes (phase, text) on; as a string, the duration of each phase but the shortest."""

    def __init__(self, host: Host, progress: Progress) -> None:
        self._host = host
        self._progress = progress
        self._started: list[tuple[str, float]] = []

    def __call__(self, phase: str, text: str) -> None:
        if phase != "note" and (not self._started or self._started[-1][0] != phase):
            self._started.append((phase, self._host.now()))
        self._progress(phase, text)

    def __str__(self) -> str:
        ends = [moment for _, moment in self._started[1:]] + [self._host.now()]
        seconds_of: dict[str, float] = {}
        for (phase, moment), end in zip(self._started, ends):
            seconds_of[phase] = seconds_of.get(phase, 0.0) + end - moment
        return ", ".join(f"{phase} {seconds:.0f} s" for phase, seconds in seconds_of.items() if seconds >= 1.0)


@contextlib.contextmanager
def progress_printer(*, quiet: bool = False) -> Iterator[Progress]:
    """Yield a function that shows (phase, text) on standard error: one status line on a terminal, else a few lines."""
    if quiet:
        yield lambda _phase, _text: None
    elif sys.stderr.isatty():
        yield from _terminal_progress()
    else:
        yield _file_progress()


def _terminal_progress() -> Iterator[Progress]:
    from rich.console import Console
    from rich.markup import escape

    with Console(stderr=True).status("") as status:

        def progress(phase: str, text: str) -> None:
            # A note is not overwritten by the next step.
            if phase == "note":
                status.console.print(escape(text))
            else:
                status.update(f"{phase}: {escape(text)}")

        yield progress


def _file_progress() -> Progress:
    """Return a function that prints the first text of every phase, and later ones at most every ten seconds."""
    clock = Host()
    shown_at: dict[str, float] = {}

    def progress(phase: str, text: str) -> None:
        if clock.now() - shown_at.get(phase, float("-inf")) >= 10.0:
            shown_at[phase] = clock.now()
            print(f"{phase}: {text}", file=sys.stderr, flush=True)

    return progress
