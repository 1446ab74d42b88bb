"""Have Pacemaker probe a resource again, and read the answers."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.host import CommandError, Host
from kvmha.remedy import advise, with_remedy
from kvmha.tools.pacemaker import cib, crm_resource
from kvmha.tools.pacemaker.cib import move_constraint, node_status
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


def refresh_after_migration(
    host: Host, resource: str, nodes: Collection[str], *, runs_on: str, timeout: float, is_gone: bool = False
) -> None:
    """Have the cluster probe a guest again on each node after a move that failed, the one that runs it last.

    In any other turn, and with a clean-up of the failure alone, it may take an earlier move from the target, whose end
    it has just forgotten, for one that was broken off, and restart the guest (seen with Pacemaker 2.1.5).
    ``is_gone``: that node has no process of it any more, so a copy elsewhere may be ended. Raises CommandError.
    """
    for node in sorted(nodes, key=lambda name: name == runs_on):
        if node == runs_on:
            crm_resource.refuse_leaving_node(host, node)
            if not is_gone:
                _refuse_copy(host, resource, node, {*nodes} - {node})
        crm_resource.refresh(host, resource, node=node, timeout=timeout)
        crm_resource.wait_idle(host, timeout=timeout)


def _refuse_copy(host: Host, guest: str, source: str, probed: Collection[str]) -> None:
    """Raise CommandError if a failed migration blocks a guest on its source, and one of these nodes has found it too.

    Without the block the cluster would stop both, and start the guest again.
    """
    root = cib.query_document(host).root
    failed = move_constraint.failed_operations(root, guest)
    if any((each.operation, each.node) == ("migrate_to", source) for each in failed):
        for each in node_status.operation_results(root):
            if each.resource == guest and each.node in probed and each.call > 0 and each.rc not in ABSENT:
                raise copy_error(guest, each.node)


def copy_error(guest: str, node: str) -> CommandError:
    """Return the error for a guest that a probe has found on another node than its own."""
    remedy = "see " + advise("virsh list", node=node, place=f"on {node}")
    problem = with_remedy(f"{guest} stays blocked, as {node} may have a copy", remedy)
    return CommandError((f"{crm_resource.PROGRAM}:",), problem)


def _list_results(host: Host, resource: str, node: str) -> list[OperationResult]:
    results = node_status.operation_results(cib.query_document(host).root)
    return [each for each in results if (each.resource, each.node) == (resource, node) and each.call > 0]
