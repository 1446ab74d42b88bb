"""Count the restarts in a row that one kind of fault has cost a guest, on whichever nodes."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.policy import service_check
from kvmha.tools.pacemaker import attrd_updater

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

ANSWER_S = 3.0
"""Seconds for an answer of Pacemaker's attribute manager."""


def read(agent: VirtualDomain, prefix: str, own_note: str, *, failed_at: float) -> int:
    """Return the restarts that have not kept off a fault which began at that time of the wall clock."""
    notes = [own_note]
    name = prefix + agent.env.instance
    with contextlib.suppress(CommandError):
        notes += (attrd_updater.query_all(agent.host, name, timeout=_answer_s(agent)) or {}).values()
    since = failed_at - int(agent.param("boot_timeout")) - agent.env.interval - service_check.HELPED_S
    return service_check.count_restarts(notes, since)


def note(agent: VirtualDomain, prefix: str, count: int) -> str:
    """Tell the node that runs the guest next. Return the note, which a node without a cluster has to keep itself."""
    text = service_check.format_restarts(count, agent.host.wall_clock())
    if agent.host.which(attrd_updater.PROGRAM):
        with contextlib.suppress(CommandError):
            attrd_updater.write(agent.host, prefix + agent.env.instance, text, timeout=_answer_s(agent))
    return text


def _answer_s(agent: VirtualDomain) -> float:
    return max(min(ANSWER_S, agent.time_left() / 3), 0.1)
