"""ssh: a command on another node, where the administrator has set that up."""

from __future__ import annotations

import shlex

from kvmha.host import CommandError, CommandFailed, CommandMissing, Completed, Host

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

CONNECT_LIMIT = 5
"""Seconds to reach the other node."""

UNREACHED = 255
"""ssh's exit code where it could not connect or log in (ssh(1))."""

NOT_FOUND = 127
"""The exit code of a shell that does not find the command."""


def argv(node: str, *command: str) -> tuple[str, ...]:
    """Run a command on a node as root; a password, or a key that is not known yet, is never asked for."""
    return (
        "ssh",
        "-o", "BatchMode=yes",
        "-o", f"ConnectTimeout={CONNECT_LIMIT}",
        "-o", "ServerAliveInterval=5",
        "-l", "root",
        node,
        shlex.join(command),
    )  # fmt: skip


def follow(host: Host, node: str, command: Sequence[str], take: Callable[[str], object]) -> int:
    """Run a command on a node for as long as it takes, hand on each line that it prints, and return its exit code."""
    pid, fd = host.start_streaming(*argv(node, *command))
    code = None
    try:
        with open(fd, encoding="utf-8", errors="replace") as output:
            for line in output:
                take(line.rstrip("\n"))
        code = host.wait(pid, timeout=CONNECT_LIMIT)
    finally:
        if code is None:
            host.end(pid)
    return UNREACHED if code is None else code


class RemoteHost(Host):
    """Another node, for functions that only run commands: its files are still those of this node."""

    def __init__(self, host: Host, node: str) -> None:
        self._host, self._node = host, node

    def run(
        self, *command: str, timeout: float, ok: tuple[int, ...] | None = (0,), given: str = "",
        env: dict[str, str] | None = None,
    ) -> Completed:  # fmt: skip
        """Run a command there. Raises what ``Host.run`` raises; CommandFailed also if the node cannot be reached."""
        variables = (f"{name}={value}" for name, value in {"LC_ALL": "C", **(env or {})}.items())
        done = self._host.run(*argv(self._node, "env", *variables, *command), timeout=timeout, ok=None, given=given)
        if done.rc == UNREACHED:
            raise CommandFailed(done)
        done = done.replace(argv=command)
        if ok is not None and done.rc not in ok:
            raise CommandMissing(command, "is not installed") if done.rc == NOT_FOUND else CommandFailed(done)
        return done


def resolve_address(host: Host, name: str) -> str:
    """Return the host name or address that ssh connects to for a name; empty where it takes a way round.

    The name may be an alias that only ssh knows (ssh_config(5): Host, HostName). ``ssh -G`` connects to nobody.
    """
    try:
        output = host.run("ssh", "-G", name, timeout=CONNECT_LIMIT).out
    except CommandError:
        return name
    settings = dict(line.partition(" ")[::2] for line in output.splitlines())
    if any(settings.get(way, "none") != "none" for way in ("proxycommand", "proxyjump")):
        return ""
    return settings.get("hostname", name)
