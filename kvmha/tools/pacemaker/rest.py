"""See that the cluster has come to rest after a change of its configuration, without the sleep of crm_resource."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.tools.pacemaker import cib, crm_simulate, crmadmin
from kvmha.tools.pacemaker.cib import node_status

# For so long a transition is waited for, and for so many in a row. Beside more, two seconds do not count.
WAIT_S = 10.0
LOOKS = 3


def wait_briefly(host: Host) -> cib.Document | None:
    """Return the CIB once the controller is idle and the scheduler has nothing to do; None if that is not seen soon.

    The caller then waits with ``crm_resource.wait_idle``, which asks the scheduler the same.
    """
    try:
        for _ in range(LOOKS):
            if not crmadmin.wait_until_idle(host, timeout=WAIT_S):
                break
            if is_at_rest(host, document := cib.query_document(host)):
                return document
    except (OSError, CommandError, UserError):
        pass
    return None


def is_at_rest(host: Host, document: cib.Document) -> bool:
    """Tell whether no action has begun in a CIB, and the scheduler plans none. Raises CommandError, UserError."""
    if node_status.has_pending_action(document.root):
        return False
    with crm_simulate.temporary_folder() as folder:
        graph = crm_simulate.transition(host, document.text, folder=folder).graph
    # With a placement strategy even an empty transition has pseudo actions. For cancel, see crm_resource.wait_idle.
    return not any(action.is_real and action.operation != "cancel" for action in graph)
