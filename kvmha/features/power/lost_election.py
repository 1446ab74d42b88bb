"""End the wait of a controller that has lost an election to a node which went off right then.

A coordinator that loses starts no timer (I_RELEASE_SUCCESS in Pacemaker's controld_matrix, 2.1.5 to 3.0.0), and no tool
calls an election. So only the winner's return, or a new controller, ends the wait.

Invariant: a controller is killed only on the last member, where nobody fences it for that, and only while it waits.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.errors import UserError
from kvmha.features.power.missing_nodes import ClusterNodes
from kvmha.host import SIGKILL, Host
from kvmha.remedy import about, advise
from kvmha.tools.linux import processes
from kvmha.tools.pacemaker import crmadmin
from kvmha.tools.pacemaker.cib import is_true

CONTROLLER = "pacemaker-controld"

POLL_S = 2.0


def end_wait(host: Host, nodes: ClusterNodes, report: Callable[[str], None], *, timeout: float) -> None:
    """Have this node become the coordinator if it is alone. Raises UserError."""
    is_restarted = False
    for _ in host.poll(timeout, POLL_S):
        state = crmadmin.query_state(host, nodes.here)
        if state in (crmadmin.IDLE, *crmadmin.AT_WORK) or nodes.query_members() != (nodes.here,):
            return
        if state == crmadmin.PENDING and not is_restarted:
            report(f"{nodes.here}: restarting {CONTROLLER}, which waits for a dead coordinator; guests keep running")
            for pid in processes.find_by_program(CONTROLLER):
                _kill_controller(host, pid)
            is_restarted = True
    raise UserError(f"no coordinator after {timeout:.0f} s", "see " + advise("kvmha log"))


def _kill_controller(host: Host, pid: int) -> None:
    """Kill it, and pacemakerd starts another. SIGTERM would ask for the node's shutdown."""
    if is_true(processes.read_environment(pid).get("PCMK_fail_fast", "")):
        raise UserError(about(CONTROLLER, "not restarted, as PCMK_fail_fast would reset this host (bring a node back)"))
    host.kill(pid, SIGKILL, still=lambda: pid in processes.find_by_program(CONTROLLER), wait=POLL_S)
