"""A host that writes each program that it runs to a trace, and has each kvmha that it calls do the same."""

from __future__ import annotations

import functools
import os

from kvmha.host import OUTPUT_LIMIT, CommandFailed, ending_with_us
from kvmha.running_command import CALLER_TRACES
from kvmha.tools import ssh
from kvmha.trace import Trace, describe_exit
from kvmha.trace.arguments import format_command

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from kvmha.host import Completed, Host

ON_FILES = ("read", "read_bytes", "read_user_text", "write", "overwrite", "rewrite", "remove", "rename")


def trace_command(host: Host, node: str) -> Any:
    """Return the host for a command whose trace goes to standard error."""
    # A caller ends a command that prints too much.
    limit = OUTPUT_LIMIT // 8 if CALLER_TRACES in os.environ else None
    return TracedHost(host, Trace(host, node, functools.partial(os.write, 2), limit))


class TracedHost:
    """Stands in for any Host, which therefore has no code for traces, and costs a monitor none."""

    def __init__(self, host: Host, trace: Trace, *, shows_files: bool = False) -> None:
        self.trace = trace
        self._host = host
        self._shows_files = shows_files
        self._call_of_pid: dict[int, int] = {}

    def __getattr__(self, name: str) -> Any:
        if self._shows_files and name in ON_FILES:
            return functools.partial(self._use_file, name)
        return getattr(self._host, name)

    def run(self, *argv: str, ok: tuple[int, ...] | None = (0,), **options: Any) -> Completed:
        """Do as ``Host.run`` does."""

        def run() -> Completed:
            traced = self.with_trace(argv)
            done = self._host.run(*traced, ok=None, **options)
            return done if traced == argv else done.replace(argv=argv, err=self.trace.take_lines(done.err))

        done = self.trace.call(*_describe(argv), run, lambda done: describe_exit(done.rc))
        if ok is not None and done.rc not in ok:
            raise CommandFailed(done)
        return done

    def run_interactive(self, *argv: str, **options: Any) -> int:
        """Do as ``Host.run_interactive`` does."""
        run = functools.partial(self._host.run_interactive, *self.with_trace(argv), **options)
        return self.trace.call(*_describe(argv), run, describe_exit)

    def start(self, *argv: str, **options: Any) -> int:
        """Do as ``Host.start`` does."""
        pid = self.trace.call(*_describe(argv), lambda: self._host.start(*argv, **options), lambda _: "started")
        self._call_of_pid[pid] = self.trace.start(*_describe(argv))
        return pid

    def start_streaming(self, *argv: str, **options: Any) -> tuple[int, int]:
        """Do as ``Host.start_streaming`` does."""
        start = functools.partial(self._host.start_streaming, *argv, **options)
        pid, fd = self.trace.call(*_describe(argv), start, lambda _: "started")
        self._call_of_pid[pid] = self.trace.start(*_describe(argv))
        return pid, fd

    def wait(self, pid: int, *, timeout: float) -> int | None:
        """Do as ``Host.wait`` does."""
        code = self._host.wait(pid, timeout=timeout)
        if code is not None:
            self.trace.end(self._call_of_pid.pop(pid, -1), describe_exit(code))
        return code

    def end(self, pid: int) -> None:
        """Do as ``Host.end`` does."""
        self._host.end(pid)
        self.trace.end(self._call_of_pid.pop(pid, -1), "ended by kvmha")

    def kill(self, pid: int, signal: int, *, still: Callable[[], bool], wait: float) -> bool:
        """Do as ``Host.kill`` does."""
        kill = functools.partial(self._host.kill, pid, signal, still=still, wait=wait)
        return self.trace.call(
            "", f"kill -{signal:d} {pid}", kill, lambda is_gone: "gone" if is_gone else "still there"
        )

    def with_trace(self, argv: tuple[str, ...]) -> tuple[str, ...]:
        """Return a command of kvmha so that it writes a trace to standard error; any other command as it is."""
        node, words = ssh.parse_argv(argv)
        if "kvmha" not in words or words[0] not in ("kvmha", "env", "nice"):
            return argv
        # The other site's key may allow only these very words, and a terminal would mix the trace into the output.
        if words[1:3] == ("site", "answer") or "-t" in argv:
            return argv
        launcher = ("env", f"{CALLER_TRACES}=1")
        if node:
            return ssh.with_launcher(argv, *launcher)
        return (*launcher, *argv) if self._host.which(argv[0]) else argv

    def _use_file(self, name: str, path: str, *arguments: Any, **options: Any) -> Any:
        use = functools.partial(getattr(self._host, name), path, *arguments, **options)
        return self.trace.call("", f"file: {name.partition('_')[0]} {path}", use, lambda _: "ok")


def _describe(argv: tuple[str, ...]) -> tuple[str, str]:
    """Return the node of a command, and its line."""
    ending = ending_with_us()
    node, words = ssh.parse_argv(argv[len(ending) :] if argv[: len(ending)] == ending else argv)
    line = format_command(words)
    return node.rpartition("@")[2], f"ssh: {line}" if node else line
