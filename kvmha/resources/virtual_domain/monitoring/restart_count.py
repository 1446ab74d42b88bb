"""Count the restarts in a row that one kind of fault has cost a guest, on whichever nodes."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.policy.guests import service_check
from kvmha.tools.pacemaker import attrd_updater, node_attributes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.store.attributes import NodeAttribute

ANSWER_S = 3.0
"""Seconds for an answer of Pacemaker's attribute manager."""


def read(agent: VirtualDomain, row: NodeAttribute, own_note: str, *, failed_at: float) -> int:
    """Return the restarts that have not kept off a fault which began at that time of the wall clock."""
    notes = node_attributes.try_of_all_nodes(agent.host, row.of(agent.env.instance), timeout=_answer_s(agent))
    since = failed_at - int(agent.param("boot_timeout")) - agent.env.interval - service_check.HELPED_S
    return service_check.count_restarts([own_note, *notes.values()], since)


def note(agent: VirtualDomain, row: NodeAttribute, count: int) -> str:
    """Tell the node that runs the guest next. Return the note, which a node without a cluster has to keep itself."""
    text = service_check.format_restarts(count, agent.host.wall_clock())
    if agent.host.which(attrd_updater.PROGRAM):
        with contextlib.suppress(CommandError):
            node_attributes.write(agent.host, row.of(agent.env.instance), text, timeout=_answer_s(agent))
    return text


def _answer_s(agent: VirtualDomain) -> float:
    return max(min(ANSWER_S, agent.time_left() / 3), 0.1)
