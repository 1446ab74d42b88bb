"""The status for a program that keeps showing it: gathered only when the cluster has changed."""

from __future__ import annotations

import math
import zlib
from collections.abc import Callable
from typing import Any

from kvmha.actions.command_frame import claims
from kvmha.actions.status.cluster_status import SchedulerAnswers, gather_status
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.cluster_source import ClusterFiles
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.backups import backup_plan
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.hosts import node_room
from kvmha.policy.protection import ProtectionStatus
from kvmha.record import plain
from kvmha.tools.pacemaker import cib

CHECK_INTERVAL_S = 2.0
"""Seconds between two queries of the CIB's version, which also tells of quorum."""

KEPT_S = 60.0
"""Seconds after which a status is gathered again in any case: ages grow, and this node's files change."""

REST = 2.0
"""After a status, so many times its duration pass before the next: a cluster that recovers needs its processors."""

GATHER_TIMEOUT_S = 300.0


def format_status(snapshot: ClusterSnapshot, status: ProtectionStatus) -> dict[str, Any]:
    """Return the values of the status as JSON."""
    values = {"level": status.level, **plain(status), "nodes": plain(snapshot.nodes)}
    for name in ("pools", "site", "losses"):
        if not values[name]:
            del values[name]
    backups = backup_plan.judge_backups(snapshot, now=snapshot.at) if snapshot.at is not None else ()
    return {
        **values,
        "resources": plain(snapshot.resources),
        "unread": plain(snapshot.unread),
        "cluster": snapshot.cluster,
        "is_quorate": snapshot.is_quorate,
        "room": plain(node_room.list_room(snapshot)),
        "backups": [
            {"guest": each.guest, "age_s": each.age_s, "is_well": each.is_well, "at": each.last and each.last.at}
            for each in backups
        ],
    }


class StatusFeed:
    """Sends objects with ``node`` and ``at``, and one of ``is_quorate``, ``status`` and ``error``.

    Invariant: ``is_quorate`` comes every few seconds while Pacemaker answers, also while a status is being gathered;
    and after an ``error`` a new ``status`` comes as soon as there is one. Beside ``is_quorate``, ``is_behind``
    tells that the last status is older than the cluster's last change, and ``change`` is another number after each
    change of the configuration, and after the begin and the end of each command on a guest.
    """

    def __init__(self, host: Host, files: ClusterFiles, *, losses: int, send: Callable[[dict[str, Any]], None]) -> None:
        self._host = host
        self._files = files
        self._losses = losses
        self._send = send
        self._node = own_name(host)
        self._answers = SchedulerAnswers()
        self._version = ""
        self._earliest = 0.0
        self._latest = 0.0

    def run(self) -> None:
        """Send until the process is ended."""
        for _ in self._host.poll(math.inf, CHECK_INTERVAL_S):
            try:
                version = self._check()
                now = self._host.now()
                if now >= self._earliest and (version != self._version or now >= self._latest):
                    self._gather()
                    self._version = version
            except (CommandError, UserError) as error:
                # A thread that was given up may still use the old answers.
                self._version = ""
                self._answers = SchedulerAnswers()
                self._report(error=str(error))

    def _check(self) -> str:
        """Send whether this node has quorum, and return the version of the CIB and of the claims."""
        try:
            version = self._host.run(*cib.VERSION_ARGV, timeout=cluster_source.QUERY_TIMEOUT_S).out
        except CommandError as error:
            raise cluster_source.no_cluster_error(self._host, error, "is Pacemaker running on this node?") from None
        mark = claims.query_mark(self._host)
        change = zlib.crc32(f"{cib.parse_epoch(version)} {mark}".encode())
        self._report(is_quorate=cib.has_quorum(version), is_behind=version + mark != self._version, change=change)
        return version + mark

    def _gather(self) -> None:
        host = self._host
        answers = self._answers
        began = self._host.now()
        try:
            snapshot, status = host.call_watched(
                lambda: gather_status(host, self._files, losses=self._losses, answers=answers),
                self._check,
                interval=CHECK_INTERVAL_S,
                what="the status",
                timeout=GATHER_TIMEOUT_S,
            )
        finally:
            now = host.now()
            self._earliest = now + min(REST * (now - began), KEPT_S)
            self._latest = now + KEPT_S
        self._report(status=format_status(snapshot, status))

    def _report(self, **values: Any) -> None:
        self._send({"node": self._node, "at": self._host.wall_clock(), **values})
