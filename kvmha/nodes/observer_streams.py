"""Read the lines of JSON that a command prints on all nodes, and measure their clocks by the way."""

from __future__ import annotations

import json
import os
import select
from typing import Any

from kvmha.nodes.access import NodeAccess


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
        self.errors: dict[str, str] = {}
        """By node, the last line that was not an observation: why ssh, or the command there, has failed."""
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
                self.errors[node] = text[:200] or self.errors.get(node, "")
                continue
            self.offsets[node] = max(self.offsets.get(node, ahead), ahead)
            observations.append((node, observation))
        return observations

    def _stop(self, fd: int) -> None:
        pid, _, _ = self._streams.pop(fd)
        self._poll.unregister(fd)
        self._host.end(pid)
        os.close(fd)
