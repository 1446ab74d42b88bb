"""Functions that mostly wait for commands, run at the same time."""

from __future__ import annotations

import contextvars
import threading
from collections.abc import Callable
from typing import Any

from kvmha.host import kill_group


def run_parallel(*functions: Callable[[], Any]) -> list[Any]:
    """Return what the functions return, in their order; raise the first one's error if any fails.

    The commands that they run end when the caller is interrupted.
    """
    calls = [_Call(function) for function in functions]
    for call in calls:
        call.thread.start()
    try:
        for call in calls:
            call.thread.join()
    except BaseException:
        for call in calls:
            call.end_command()
        raise
    for call in calls:
        if call.error is not None:
            raise call.error
    return [call.result for call in calls]


class _Call:
    """A function in a thread of its own, with what came of it."""

    def __init__(self, function: Callable[[], Any]) -> None:
        self.function = function
        self.thread = threading.Thread(target=contextvars.copy_context().run, args=(self.run,), daemon=True)
        self.result: Any = None
        self.error: BaseException | None = None

    def run(self) -> None:
        """Call the function, and keep what it returns or raises."""
        try:
            self.result = self.function()
        except BaseException as error:
            self.error = error

    def end_command(self) -> None:
        """Kill the command that the function waits for; each runs in a process group of its own."""
        try:
            with open(f"/proc/self/task/{self.thread.native_id}/children", encoding="ascii") as file:
                pids = file.read().split()
        except OSError:
            return
        for pid in pids:
            kill_group(int(pid))
