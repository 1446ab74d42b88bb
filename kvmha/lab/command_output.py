"""Run a command, and handle its output line by line."""

from __future__ import annotations

import os
import select
from collections.abc import Callable

from kvmha.host import SIGKILL, CommandTimeout, Host

EXIT_TIMEOUT_S = 10.0
"""Seconds for a command to end after it has closed its output, on a busy machine."""


def run_by_line(
    host: Host,
    *argv: str,
    on_line: Callable[[str], None],
    timeout_s: float,
    env: dict[str, str] | None = None,
    is_alive: Callable[[], bool] = lambda: False,
) -> int:
    """Run a command, pass every line that it prints to ``on_line``, and return its exit code.

    After ``timeout_s`` seconds it has as many more if ``is_alive`` says so, and so on. Raises CommandMissing,
    CommandTimeout, and what ``is_alive`` raises; the command then runs no longer.
    """
    deadline = host.now() + timeout_s
    pid, fd = host.start_streaming(*argv, env=env)
    poll = select.poll()
    poll.register(fd, select.POLLIN)
    rest = b""
    try:
        while True:
            if not poll.poll(max(deadline - host.now(), 0.0) * 1000):
                if not is_alive():
                    break
                deadline = host.now() + timeout_s
                continue
            chunk = os.read(fd, 65536)
            *lines, rest = (rest + chunk).split(b"\n")
            if not chunk:
                lines.append(rest)
            for line in lines:
                on_line(line.decode("utf-8", "replace"))
            if not chunk:
                code = host.wait(pid, timeout=max(deadline - host.now(), EXIT_TIMEOUT_S))
                if code is not None:
                    return code
                break
        raise CommandTimeout(argv, f"did not end within {timeout_s:g} s")
    except BaseException:
        host.kill(pid, SIGKILL, still=lambda: True, wait=5.0)
        host.wait(pid, timeout=1.0)
        raise
    finally:
        os.close(fd)
