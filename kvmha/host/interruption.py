"""Handle SIGINT, SIGTERM and SIGHUP while something is under way that has to be reverted.

That is Ctrl-C, kill and ``kvmha drill abort``, and the end of a terminal or of an administrator's connection.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from types import FrameType
from typing import Any

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class _Handled:
    """A context with one handler for these signals; without any in a thread, where Python handles none."""

    _before: dict[signal.Signals, Any]

    def __enter__(self) -> Any:
        signals = SIGNALS if threading.current_thread() is threading.main_thread() else ()
        self._before = {number: signal.signal(number, self._handle) for number in signals}
        return self

    def __exit__(self, *_error: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        raise NotImplementedError


class Interruptible(_Handled):
    """A context in which each signal is a KeyboardInterrupt, so that what was started is reverted.

    Ctrl-C is so by itself, but not in a command that a shell has started in the background.
    """

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        raise KeyboardInterrupt


class InterruptibleByDefault(Interruptible):
    """The same for the signals that would kill the process; one that is handled or ignored, as by nohup, stays so."""

    def __enter__(self) -> InterruptibleByDefault:
        super().__enter__()
        for number, handler in self._before.items():
            if handler != signal.SIG_DFL:
                signal.signal(number, handler)
        return self


class Undisturbed(_Handled):
    """A context that is not interrupted, as it reverts something; each signal prints that."""

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        # Not by print: the signal may have come in the midst of one.
        with contextlib.suppress(OSError):
            os.write(2, b"kvmha: still cleaning up, which is not interrupted\n")


class InterruptHandler(_Handled):
    """A context in which the first signal is a KeyboardInterrupt, and later ones are only noted until ``allow``."""

    def __init__(self) -> None:
        self.was_interrupted = False
        self._is_deferred = False

    def __enter__(self) -> InterruptHandler:
        super().__enter__()
        # Ctrl-Z would leave a node off or in standby until somebody continues the process.
        self._before[signal.SIGTSTP] = signal.signal(signal.SIGTSTP, signal.SIG_IGN)
        return self

    def defer(self) -> None:
        """Only note the signals from now on."""
        self._is_deferred = True

    def allow(self) -> None:
        """Be interrupted by the next signal."""
        self._is_deferred = False

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        self.was_interrupted = True
        if not self._is_deferred:
            self._is_deferred = True
            raise KeyboardInterrupt
