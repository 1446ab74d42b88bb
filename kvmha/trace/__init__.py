"""The trace of ``kvmha --debug`` and of ``trace_ra``: a line for each call, with its node, duration and result.

Invariants: a traced call returns and raises what it would without a trace. No line has a call's input, output,
environment or error message, as any of them can quote a secret.
"""

from __future__ import annotations

import itertools
import re

from kvmha.host import CommandError, CommandFailed, CommandMissing, CommandTimeout, dates

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from typing import TypeVar

    from kvmha.host import Host

    T = TypeVar("T")

LINE = re.compile(r"debug: \d\d:\d\d:\d\d\.\d{3} .*\n")
"""A line of a trace. Nodes of different versions know each other's lines by it."""


def describe_failure(error: BaseException) -> str:
    """Return how a call has failed, without words of the program."""
    if isinstance(error, CommandFailed):
        return describe_exit(error.done.rc)
    if isinstance(error, CommandMissing):
        return "not installed"
    if isinstance(error, CommandTimeout):
        return "timed out"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return f"ended by {type(error).__name__}"


def describe_exit(code: int) -> str:
    """Return how a program has ended."""
    return f"exit {code}" if code >= 0 else f"killed by signal {-code}"


class Trace:
    """The calls of one process. Any thread may use it."""

    def __init__(self, host: Host, node: str, write: Callable[[bytes], object], limit: int | None = None) -> None:
        """``limit`` is the number of bytes after which the trace ends."""
        self._host = host
        self._node = node
        self._write = write
        self._room = limit
        self._is_open = True
        self._numbers = itertools.count()
        self._running: dict[int, tuple[str, str, float]] = {}

    def call(
        self,
        node: str,
        text: str,
        call: Callable[[], T],
        describe: Callable[[T], str],
        describe_error: Callable[[BaseException], str] = describe_failure,
    ) -> T:
        """Make a call, and write its line. An empty ``node`` is this one."""
        number = self.start(node, text)
        try:
            result = call()
        except BaseException as error:
            self.end(number, describe_error(error))
            raise
        self.end(number, describe(result))
        return result

    def start(self, node: str, text: str) -> int:
        """Note that a call begins, and return its number for ``end``."""
        number = next(self._numbers)
        self._running[number] = (node, text, self._host.now())
        return number

    def end(self, number: int, result: str) -> None:
        """Write the line of a call, once."""
        if running := self._running.pop(number, None):
            node, text, started_at = running
            self.note(f"{self._host.now() - started_at:.3f}s {text} -> {result}", node)

    def note(self, text: str, node: str = "") -> None:
        """Write a line."""
        self._send(self._format(text, node))

    def take_lines(self, output: str) -> str:
        """Write the lines of another kvmha's trace, and return its output without them."""
        for line in LINE.findall(output):
            self._send(line)
        return LINE.sub("", output)

    def take_from_stream(self, lines: Iterable[str]) -> Iterator[str]:
        """Do the same with lines as they come. One of the trace may stand in the middle of another."""
        text = ""
        for line in lines:
            text += self.take_lines(line)
            if text.endswith("\n"):
                yield text
                text = ""
        if text:
            yield text

    def close(self) -> None:
        """Name the calls that still run or hang, and write nothing more."""
        for number in list(self._running):
            self.end(number, "not waited for")
        self._is_open = False

    def _format(self, text: str, node: str) -> str:
        now = self._host.wall_clock()
        clock = dates.format_local(now, dates.CLOCK)
        line = f"debug: {clock}.{int(now % 1 * 1000):03} {node or self._node} {text}"
        return "".join(letter if letter.isprintable() else "?" for letter in line) + "\n"

    def _send(self, line: str) -> None:
        if not self._is_open:
            return
        if self._room is not None:
            self._room -= len(line)
            if self._room < 0:
                self._is_open = False
                line = self._format("too many calls: the rest is not shown", "")
        try:
            # Pacemaker before 2.1.8 makes broken XML of other letters.
            self._write(line.encode("ascii", "backslashreplace"))
        except (OSError, CommandError, RuntimeError):
            # A full disk, a write that hangs, or no thread to spare: the trace ends, and the work goes on.
            self._is_open = False
