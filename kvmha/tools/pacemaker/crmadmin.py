"""crmadmin: what the controller of the cluster's coordinator is doing."""

from __future__ import annotations

import contextlib
import re

from kvmha.host import CommandError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PROGRAM = "crmadmin"

DC_ARGV = (PROGRAM, "--dc_lookup", "--output-as=xml")

AT_WORK = ("S_POLICY_ENGINE", "S_TRANSITION_ENGINE")
"""The states in which it plans a transition, and carries it out."""

POLL_S, ANSWER_TIMEOUT_S = 0.05, 2.0

BEGIN_S = 0.3
"""After a change the controller stays idle for the transition-delay, which is 250 ms in the templates."""


def status_argv(node: str) -> tuple[str, ...]:
    """Return the command that prints the state of a node's controller."""
    return (PROGRAM, f"--status={node}", "--output-as=xml")


def wait_while_at_work(host: Host, *, timeout: float) -> None:
    """Wait for the end of a transition that runs or is about to. That proves nothing: it also ends without answer."""
    if host.which(PROGRAM) is None:
        return
    with contextlib.suppress(CommandError):
        node = _query(host, DC_ARGV, "node_name")
        due_at = host.now() + BEGIN_S
        for _ in host.poll(timeout, POLL_S) if node else ():
            began = host.now()
            if _query(host, status_argv(node), "state") in AT_WORK:
                due_at = began
            elif began >= due_at:
                return
            # A slow node keeps two thirds of its time for the transition.
            host.sleep(2 * (host.now() - began))


def _query(host: Host, argv: tuple[str, ...], attribute: str) -> str:
    match = re.search(rf' {attribute}="([^"]*)"', host.run(*argv, timeout=ANSWER_TIMEOUT_S).out)
    return match[1] if match else ""
