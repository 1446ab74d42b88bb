"""Run commands on the nodes: on this one directly, on all others by ssh as root."""

from __future__ import annotations

import json
import os
import select

from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.record import Record
from kvmha.tools import ssh

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from kvmha.host import Completed, Host


LOGIN_TIMEOUT_S = 60.0
"""A node may need so long to log in and to start our command: on machines whose processor is emulated that takes ten
seconds, and more where the cluster has just been formed. One that is away is told by ssh much sooner."""


class NodeReadiness(Record):
    """Whether a node can take part in a drill."""

    why: str | None = None
    """Why it cannot, or None."""
    operations: Mapping[str, str] | None = None
    """What libvirt is busy with there, by guest; None where it does not say."""
    drill: str = ""
    """The drill that is run from there."""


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

    def query_readiness(self, node: str) -> NodeReadiness:
        """Return whether a node answers and has kvmha, and what it is busy with."""
        try:
            done = self.run(node, "kvmha", "drill", "at-node", "hello", timeout=LOGIN_TIMEOUT_S, ok=None)
        except CommandError as error:
            return NodeReadiness(why=str(error))
        if done.rc != 0:
            lines = [line.strip() for line in done.err.splitlines() if line.strip()]
            return NodeReadiness(why=lines[-1][:160] if lines else f"exited with {done.rc}")
        try:
            answer = json.loads(done.out)
            operations = {str(name): str(operation) for name, operation in answer["operations"].items()}
            return NodeReadiness(operations=operations, drill=str(answer.get("drill", "")))
        except (ValueError, KeyError, TypeError, AttributeError):
            return NodeReadiness()


class ObserverStreams:
    """The observations that all nodes print; a stream that ends is started again.

    Their clocks are measured by the way: a line cannot arrive before it was written, so of all lines the one that seems
    to have travelled least tells how far a clock is ahead, but for the few milliseconds of that journey.
    """

    RESTART_DELAY_S = 3.0

    def __init__(self, access: NodeAccess, nodes: tuple[str, ...], *words: str) -> None:
        self._access = access
        self._host = access.host
        self._words = words
        self._streams: dict[int, tuple[int, str, bytes]] = {}
        self._restart_at = dict.fromkeys(nodes, 0.0)
        self._poll = select.poll()
        self.offsets: dict[str, float] = {}
        """By node, by how many seconds its clock is ahead of ours."""
        self.said: dict[str, str] = {}
        """By node, the last line that was no look: why ssh, or the command there, has failed."""
        self.ended: set[str] = set()
        """The nodes whose stream has ended, if only once."""

    def __enter__(self) -> ObserverStreams:
        self._start_missing()
        return self

    def __exit__(self, *error: object) -> None:
        for fd in list(self._streams):
            self._stop(fd)

    def read(self, seconds: float) -> list[tuple[str, dict[str, Any]]]:
        """Return the observations of some seconds, with their nodes."""
        observations: list[tuple[str, dict[str, Any]]] = []
        end = self._host.now() + seconds
        while True:
            self._start_missing()
            remaining = max(end - self._host.now(), 0.0)
            for fd, _ in self._poll.poll(remaining * 1000):
                observations += self._read_lines(fd)
            if not remaining:
                return observations

    def _start_missing(self) -> None:
        running = {node for _, node, _ in self._streams.values()}
        for node, when in self._restart_at.items():
            if node not in running and self._host.now() >= when:
                pid, fd = self._host.start_streaming(*self._access.argv(node, *self._words))
                self._streams[fd] = (pid, node, b"")
                self._poll.register(fd, select.POLLIN)

    def _read_lines(self, fd: int) -> list[tuple[str, dict[str, Any]]]:
        pid, node, rest = self._streams[fd]
        chunk = os.read(fd, 65536)
        if not chunk:
            self._stop(fd)
            self._restart_at[node] = self._host.now() + self.RESTART_DELAY_S
            self.ended.add(node)
            return []
        *lines, rest = (rest + chunk).split(b"\n")
        self._streams[fd] = (pid, node, rest)
        observations = []
        for line in lines:
            try:
                observation = json.loads(line)
                ahead = float(observation["at"]) - self._host.wall_clock()
            except (ValueError, KeyError, TypeError):
                text = line.decode("utf-8", "replace").strip()
                self.said[node] = text[:200] or self.said.get(node, "")
                continue
            self.offsets[node] = max(self.offsets.get(node, ahead), ahead)
            observations.append((node, observation))
        return observations

    def _stop(self, fd: int) -> None:
        pid, _, _ = self._streams.pop(fd)
        self._poll.unregister(fd)
        self._host.end(pid)
        os.close(fd)
