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


def status_argv(node: str) -> tuple[str, ...]:
    """Return the command that prints the state of a node's controller."""
    return (PROGRAM, f"--status={node}", "--output-as=xml")


def wait_while_at_work(host: Host, *, timeout: float) -> None:
    """Wait while the coordinator has a transition. That proves nothing: it also returns if there is no answer."""
    if host.which(PROGRAM) is None:
        return
    with contextlib.suppress(CommandError):
        node = _query(host, DC_ARGV, "node_name")
        for _ in host.poll(timeout, POLL_S) if node else ():
            began = host.now()
            if _query(host, status_argv(node), "state") not in AT_WORK:
                return
            # A slow node keeps two thirds of its time for the transition.
            host.sleep(2 * (host.now() - began))


def _query(host: Host, argv: tuple[str, ...], attribute: str) -> str:
    match = re.search(rf' {attribute}="([^"]*)"', host.run(*argv, timeout=ANSWER_TIMEOUT_S).out)
    return match[1] if match else ""
