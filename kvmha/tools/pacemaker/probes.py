"""Have Pacemaker probe a resource again on one node, and read the answer."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.host import CommandError
from kvmha.tools.pacemaker import cib, crm_resource
from kvmha.tools.pacemaker.cib import node_status

if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib.node_status import OperationResult

ABSENT = (5, 7)
"""The answers that Pacemaker takes for "not running"."""

TIMEOUT_S = 60.0
INTERVAL_S = 0.5


def probe(host: Host, resource: str, node: str) -> int:
    """Replace its history there, and return the first new result. Raises CommandError if none comes."""
    before = _list_results(host, resource, node)
    crm_resource.refresh(host, resource, node=node, timeout=TIMEOUT_S, is_alone=True)
    for _ in host.poll(TIMEOUT_S, INTERVAL_S):
        results = _list_results(host, resource, node)
        if results and not any(each in before for each in results):
            return results[0].rc
    raise CommandError((f"{crm_resource.PROGRAM}:",), f"{node} has not probed {resource} within {TIMEOUT_S:.0f} s")


def _list_results(host: Host, resource: str, node: str) -> list[OperationResult]:
    results = node_status.operation_results(cib.query_document(host).root)
    return [each for each in results if (each.resource, each.node) == (resource, node) and each.call > 0]
