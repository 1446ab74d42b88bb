"""Checks before a start: the other nodes, the disks and the memory.

Each check is bounded in time, and none changes anything. A refusal is an ordinary failure (1) even where it will last:
the cluster then tries another node.
"""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.guests import start_checks
from kvmha.resources.virtual_domain.disks import node_disks
from kvmha.resources.virtual_domain.starting import node_memory, peer_check
from kvmha.storage.disks import find_disks
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.memory import parse_memory

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.definition import Definition


def check_start(agent: VirtualDomain, definition: Definition, cluster_answer: peer_check.ClusterAnswer | None) -> None:
    """Raise OcfError with all reasons against a start, the most important first; return if there is none.

    ``cluster_answer`` is what the cluster says of its nodes; without it no node is asked.
    """
    guest = definition.guest
    try:
        memory = parse_memory(definition.xml)
        disks = find_disks(agent.host, definition.xml)
    except DomainXmlError as error:
        raise OcfError(codes.ERR_INSTALLED, f"{agent.source}: {error}") from None
    checks_memory = agent.param("memory_check")
    inputs: dict[str, Any] = {
        "guest": guest.name,
        "peers": tuple(peer_check.query_peers(agent, guest, cluster_answer)),
        "disks": tuple(node_disks.gather_disks(agent, disks)),
        "node": peer_check.own_name(agent) if checks_memory else "",
        "memory": tuple(node_memory.reserve_memory(agent, guest, memory)) if checks_memory else (),
    }
    refusals = start_checks.start_errors(**inputs)
    if refusals:
        node_memory.release_memory(agent)
        _record_refusal(agent, guest.name, inputs, refusals)
        raise OcfError(codes.ERR_GENERIC, "; ".join(refusals))


def _record_refusal(agent: VirtualDomain, guest: str, inputs: dict[str, Any], refusals: tuple[str, ...]) -> None:
    """Write the refusal and its inputs to the journal, for kvmha decisions and kvmha replay."""
    from kvmha.store import decision_journal

    message = f"not started: {'; '.join(refusals)}"
    decision_journal.record(
        agent.host,
        "start",
        inputs,
        refusals,
        subject=f"start {guest}",
        summary=message,
        guests=sorted({guest, agent.env.resource}),
    )
