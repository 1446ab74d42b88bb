"""The one way to run commands on the nodes: on this one directly, on all others by ssh as root."""

from __future__ import annotations

import functools
import json

from kvmha.host import CommandError, CommandFailed, CommandMissing, Host
from kvmha.nodes import own_name
from kvmha.tools import ssh

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from kvmha.host import Completed


LOGIN_TIMEOUT_S = 60.0
"""A node may need so long to log in and to start our command: on machines whose processor is emulated that takes ten
seconds, and more where the cluster has just been formed. One that is away is told by ssh much sooner."""

UNREACHED = ssh.UNREACHED
"""The exit code of a command whose node cannot be reached."""


class NodeAccess:
    """Runs commands on the nodes of the cluster."""

    def __init__(self, host: Host, here: str = "") -> None:
        self.host = host
        self.here = here or own_name(host)

    def argv(self, node: str, *words: str) -> tuple[str, ...]:
        """Return the command line that runs a command on a node."""
        return words if node == self.here else ssh.argv(node, *words)

    def run(self, node: str, *words: str, timeout: float, ok: tuple[int, ...] | None = (0,)) -> Completed:
        """Run a command on a node. Raises CommandError."""
        return self.host.run(*self.argv(node, *words), timeout=timeout, ok=ok)

    def follow(self, node: str, *words: str, on_line: Callable[[str], object]) -> int:
        """Run a command on a node without a timeout, pass on each line that it prints, and return its exit code."""
        pid, fd = self.host.start_streaming(*self.argv(node, *words))
        code = None
        try:
            with open(fd, encoding="utf-8", errors="replace") as output:
                for line in output:
                    on_line(line.rstrip("\n"))
            code = self.host.wait(pid, timeout=ssh.CONNECT_LIMIT)
        finally:
            if code is None:
                self.host.end(pid)
        return ssh.UNREACHED if code is None else code

    def run_interactive(self, node: str, *words: str) -> int:
        """Run a command on a node with the caller's standard input and output, and return its exit code."""
        return self.host.run_interactive(*self.argv(node, *words))

    def run_in_terminal(self, node: str, *words: str) -> int:
        """Do the same with a command that needs the caller's terminal."""
        return self.host.run_interactive(*ssh.with_terminal(self.argv(node, *words)))

    def host_of(self, node: str) -> Host:
        """Return a node as a host, for functions that only run commands."""
        return self.host if node == self.here else RemoteHost(self.host, node)

    def query_json(self, node: str, *words: str, timeout: float, ok: tuple[int, ...] | None = (0,)) -> Any:
        """Return the JSON that a command prints on a node. Raises CommandError, also for any other output."""
        done = self.run(node, *words, timeout=timeout, ok=ok)
        try:
            return json.loads(done.out)
        except ValueError:
            raise CommandFailed(done) if done.rc else CommandError(words, f"printed no JSON on {node}") from None


class RemoteHost(Host):
    """Another node, for functions that only run commands: its files are still those of this node."""

    def __init__(self, host: Host, node: str) -> None:
        self._host, self._node = host, node

    def run(
        self, *command: str, timeout: float, ok: tuple[int, ...] | None = (0,), given: str = "",
        env: dict[str, str] | None = None, on_output: Callable[[bytes], object] | None = None,
    ) -> Completed:  # fmt: skip
        """Run a command there. Raises what ``Host.run`` raises; CommandFailed also if the node cannot be reached."""
        variables = (f"{name}={value}" for name, value in {"LC_ALL": "C", **(env or {})}.items())
        argv = ssh.argv(self._node, "env", *variables, *command)
        host_run = functools.partial(self._host.run, on_output=on_output) if on_output else self._host.run
        done = host_run(*argv, timeout=timeout, ok=None, given=given)
        if done.rc == ssh.UNREACHED:
            raise CommandFailed(done)
        done = done.replace(argv=command)
        if ok is not None and done.rc not in ok:
            raise CommandMissing(command, "is not installed") if done.rc == ssh.NOT_FOUND else CommandFailed(done)
        return done
