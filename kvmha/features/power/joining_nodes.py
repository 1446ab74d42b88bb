"""Have every member take part in the shutdown of the cluster: one that was booting has missed its beginning."""

from __future__ import annotations

import math

from kvmha.errors import UserError
from kvmha.features.power import shutdown
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.members import query_members

TIMEOUT_S = 3.0

RETRY_S = 5.0
"""Seconds between two attempts at a node, whose sshd may start later than its corosync."""


class JoiningNodes:
    """The other members, as one node that shuts down knows them. Each is told once for each time that it joins."""

    def __init__(self, access: NodeAccess, request: shutdown.ShutdownRequest) -> None:
        self._access = access
        self._request = request.replace(drains=False, ends_standby=False)
        self._told: set[str] = set()
        self._calls: dict[str, int] = {}
        self._tried_at: dict[str, float] = {}

    @property
    def is_busy(self) -> bool:
        """Whether a node is being told."""
        return bool(self._calls)

    def tell(self) -> None:
        """Start the service on the members that are not known to have it, and wait for none. Never raises."""
        host = self._access.host
        for node, pid in list(self._calls.items()):
            code = host.wait(pid, timeout=0.0)
            if code is not None:
                del self._calls[node]
            if code == 0:
                self._told.add(node)
        try:
            members = set(query_members(host, timeout=TIMEOUT_S))
            self._told &= members
            untold = members - self._told - self._calls.keys()
            due = tuple(node for node in untold if host.now() >= self._tried_at.get(node, -math.inf) + RETRY_S)
            self._tried_at.update(dict.fromkeys(due, host.now()))
            self._calls.update(shutdown.tell_others(self._access, self._request.replace(others=due)))
        except (CommandError, UserError, OSError):
            return
