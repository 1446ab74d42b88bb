"""Print the progress of migrations, and how they ended: live on a terminal, by a line now and then elsewhere."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any

from kvmha.features.migration import pacemaker_move
from kvmha.features.migration.pacemaker_move import MOVED, MOVING, PacemakerMove
from kvmha.features.migration.supervision import Reporter
from kvmha.host import Host
from kvmha.policy.migration_prediction import MigrationPrediction
from kvmha.tools.libvirt import Progress

LINE_INTERVAL = 5.0
"""Seconds between two lines where there is no terminal."""

BAR_WIDTH = 24


class TerminalReporter(Reporter):
    """Prints to standard output; if ``is_quiet``, messages go to standard error and no progress is shown."""

    def __init__(
        self, host: Host, predictions: Mapping[str, MigrationPrediction | None] | None = None, *, is_quiet: bool
    ) -> None:
        """``predictions`` are by the guest's name."""
        self.host = host
        self.predictions = predictions or {}
        self.is_quiet = is_quiet
        self._next_line = 0.0

    def progress(self, message: str) -> None:
        """Print a message; work that nobody reads of any more goes on."""
        with contextlib.suppress(OSError):
            print(message, file=sys.stderr if self.is_quiet else sys.stdout, flush=True)

    def warning(self, message: str) -> None:
        """Print a message to standard error."""
        with contextlib.suppress(OSError):
            print(message, file=sys.stderr, flush=True)

    def move_over(self, move: PacemakerMove) -> None:
        """Print how a move ended."""
        self.progress(format_result(move))

    def display(self) -> AbstractContextManager[Callable[[Sequence[PacemakerMove]], None]]:
        """Return a context whose value shows moves: live on a terminal, a line every few seconds elsewhere."""
        if self.is_quiet:
            return super().display()
        if sys.stdout.isatty():
            return _LiveDisplay(self.predictions)
        return contextlib.nullcontext(self._print_lines)

    def _print_lines(self, moves: Sequence[PacemakerMove]) -> None:
        now = self.host.now()
        if now < self._next_line:
            return
        self._next_line = now + LINE_INTERVAL
        for move in moves:
            if move.state == MOVING:
                cells = (move.guest.name, *progress_cells(move, self.predictions))
                print(" ".join(cell for cell in cells if cell), flush=True)


def format_result(move: PacemakerMove) -> str:
    """Return how a move ended, in one line."""
    result = move.result()
    name = result.guest
    duration = f"{result.seconds:.1f} s"
    if result.result == MOVED:
        if result.is_cold:
            return f"{name}: shut down on {result.source} and started on {result.target}, outage {duration} at most"
        pause = f", pause {result.downtime_ms} ms" if result.downtime_ms is not None else ""
        return f"{name}: migrated from {result.source} to {result.target} in {duration}{pause}"
    messages = {
        pacemaker_move.STAYED: f"not migrated, {'' if result.is_cold else 'still '}runs on {result.source}",
        pacemaker_move.RESTARTED: f"restarted on {result.restarted_on}, its memory is lost",
        pacemaker_move.NOWHERE: "not running, the cluster decides what to do",
        pacemaker_move.LATE: f"the move has not ended after {duration}, the cluster continues it by itself",
    }
    return f"{name}: {messages.get(result.result, result.result)}{f': {result.reason}' if result.reason else ''}"


def progress_cells(move: PacemakerMove, predictions: Mapping[str, MigrationPrediction | None]) -> tuple[str, ...]:
    """Return the cells of a move: way, bar, round, sent, written, throughput, expected pause, time left."""
    progress = move.progress
    prediction = predictions.get(move.guest.name)
    way = f"{move.source} -> {move.target}"
    if progress is None:
        left_s = prediction.seconds - move.elapsed if prediction is not None else 0.0
        return way, "", "", "", "", "", "", f"{left_s:.0f} s left" if left_s > 0 else f"{move.elapsed:.0f} s"
    return (
        way,
        _format_bar(progress),
        "post-copy" if progress.is_post_copy else f"round {progress.round}",
        f"{progress.processed_mib:.0f} MiB sent",
        f"{progress.dirty_mib_s:.0f} MiB/s written",
        f"{progress.speed_mib_s:.0f} MiB/s sent",
        f"pause {progress.downtime_ms} ms",
        _format_time_left(progress, prediction, move.elapsed),
    )


def _format_bar(progress: Progress) -> str:
    done = 1 - progress.remaining_mib / progress.total_mib
    filled = round(BAR_WIDTH * min(max(done, 0.0), 1.0))
    return f"[{'#' * filled}{'.' * (BAR_WIDTH - filled)}] {100 * done:3.0f} %"


def _format_time_left(progress: Progress, prediction: MigrationPrediction | None, elapsed: float) -> str:
    if prediction is not None and prediction.seconds > elapsed:
        return f"{prediction.seconds - elapsed:.0f} s left"
    gain = progress.speed_mib_s - progress.dirty_mib_s
    return f"{progress.remaining_mib / gain:.0f} s left" if gain > 0 else "no end in sight"


class _LiveDisplay:
    """Two lines for each move, redrawn in their place."""

    def __init__(self, predictions: Mapping[str, MigrationPrediction | None]) -> None:
        self._predictions = predictions

    def __enter__(self) -> Callable[[Sequence[PacemakerMove]], None]:
        from rich.live import Live

        self._display = Live(transient=True, auto_refresh=False)
        self._display.__enter__()
        return self._draw

    def __exit__(self, *error: Any) -> None:
        # A terminal that was hung up takes no last line.
        with contextlib.suppress(OSError):
            self._display.__exit__(*error)

    def _draw(self, moves: Sequence[PacemakerMove]) -> None:
        from rich.text import Text

        name_width = max((len(move.guest.name) for move in moves), default=0)
        lines = []
        for move in moves:
            way, bar, *numbers, time_left = progress_cells(move, self._predictions)
            cells = (f"{move.guest.name:<{name_width}}", way, bar, time_left)
            lines.append("  ".join(cell for cell in cells if cell))
            if bar:
                lines.append(f"  {', '.join(numbers)}")
        # In two lines, as 80 columns do not hold it all in one.
        self._display.update(Text("\n".join(lines), no_wrap=True, overflow="ellipsis"), refresh=True)
