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

IDLE = "S_IDLE"

PENDING = "S_PENDING"
"""The state in which a controller waits for a coordinator."""

AT_WORK = ("S_POLICY_ENGINE", "S_TRANSITION_ENGINE")
"""The states in which it plans a transition, and carries it out."""

POLL_S = 0.2
ANSWER_TIMEOUT_S = 2.0

STATE_TIMEOUT_S = 10.0

BEGIN_S = 0.3
"""After a change the controller stays idle for the transition-delay, which is 250 ms in the templates."""


def status_argv(node: str) -> tuple[str, ...]:
    """Return the command that prints the state of a node's controller."""
    return (PROGRAM, f"--status={node}", "--output-as=xml")


def query_state(host: Host, node: str) -> str:
    """Return the state of a node's controller; nothing if it does not answer."""
    try:
        return _query(host, status_argv(node), "state", timeout=STATE_TIMEOUT_S)
    except CommandError:
        return ""


def wait_until_idle(host: Host, *, timeout: float) -> bool:
    """Wait for the end of a transition that runs or is about to; tell whether the controller has said that it is idle.

    That proves nothing: a slow one may not have begun yet.
    """
    if host.which(PROGRAM) is None:
        return False
    due_at = host.now() + BEGIN_S
    with contextlib.suppress(CommandError):
        node = _query(host, DC_ARGV, "node_name")
        host.sleep(max(due_at - host.now(), 0.0))
        if node:
            for _ in host.poll(timeout, POLL_S):
                began = host.now()
                if (state := _query(host, status_argv(node), "state")) not in AT_WORK:
                    return state == IDLE
                # A slow node keeps half of its time for the transition.
                host.sleep(max(host.now() - began - POLL_S, 0.0))
    return False


def _query(host: Host, argv: tuple[str, ...], attribute: str, *, timeout: float = ANSWER_TIMEOUT_S) -> str:
    match = re.search(rf' {attribute}="([^"]*)"', host.run(*argv, timeout=timeout).out)
    return match[1] if match else ""
