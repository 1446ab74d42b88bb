"""What Pacemaker's programs say where no Pacemaker answers, as one error for people."""

from __future__ import annotations

import os

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed, CommandMissing

PROGRAMS = ("cibadmin", "crm_attribute", "crm_mon", "crm_node", "crm_resource", "crm_simulate", "stonith_admin")

NOT_CONNECTED = 102
"""The exit code of Pacemaker's programs that reach no daemon (CRM_EX_DISCONNECT, crm/common/results.h)."""

ON_A_NODE = "run it on a node of the cluster"


def is_no_answer(error: CommandError) -> bool:
    """Tell whether a command failed since there is no Pacemaker for it to talk to."""
    if error.argv[0].rpartition("/")[2] not in PROGRAMS:
        return False
    return isinstance(error, CommandMissing) or (isinstance(error, CommandFailed) and error.done.rc == NOT_CONNECTED)


def no_answer_error(error: CommandError, remedy: str = ON_A_NODE) -> UserError:
    """Return the error for a cluster that does not answer: Pacemaker is missing, does not run, or refuses this user."""
    if isinstance(error, CommandMissing):
        return UserError("Pacemaker: not installed on this machine", remedy)
    if os.geteuid() != 0:
        return UserError(f"cannot reach the cluster as this user: {error} (run it as root on a node of the cluster)")
    return UserError(f"cannot reach the cluster: {error}", remedy)
