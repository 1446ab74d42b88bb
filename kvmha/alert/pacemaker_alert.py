"""The alert agent that sends Pacemaker's events as alerts of kvmha.

Pacemaker starts an alert agent with the event in its environment (Pacemaker Explained, Alerts). It runs as hacluster,
so nothing here needs root.
"""

from __future__ import annotations

import contextlib
import os
import sys

from kvmha import alert, module_finder
from kvmha.alert import Alert
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.guests.guest_state import PAUSED_ON_PURPOSE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import NoReturn

TIMEOUT_S = 25.0
"""Pacemaker gives an alert agent 30 s by default."""

PENDING_RC = 193
"""The exit code of a pending operation (PCMK_OCF_UNKNOWN)."""

CANCELLED_STATUS = "1"
"""Of a monitor that ends before a stop (PCMK_EXEC_CANCELLED). It comes with the exit code that was told already."""

REASON_TIMEOUT_S = 4.0
"""Seconds for the cluster to record a result, which it does while the alert agent starts."""

REASON_INTERVAL_S = 0.5

SAME_EVENT_S = 2.0
"""A record is of an event if its operation has ended no earlier than this before it. Both times are whole seconds."""

DEGRADED_RCS = ("190", "191")

RUNNING_RCS = ("0", "8", *DEGRADED_RCS)
"""Exit codes of a monitor that finds the resource running: started or promoted, healthy or degraded."""


def parse_event(environ: Mapping[str, str]) -> Alert | None:
    """Return the alert for an event; None for events that need nobody: successes, and attributes."""

    def value(name: str) -> str:
        return environ.get(f"CRM_alert_{name}", "")

    kind = value("kind")
    node = value("node")
    description = value("desc")
    if kind == "node":
        is_lost = description == "lost"
        sentence = f"node {node} is lost" if is_lost else f"node {node} is a member of the cluster again"
        return Alert(kind="node-lost" if is_lost else "node-back", subject=node, sentence=sentence)
    if kind == "fencing" and description.startswith(("Operation on ", "Operation 'on' ")):
        # The program that switches the node on sends an alert itself if that fails in the end.
        return None
    if kind == "fencing":
        has_failed = value("rc") != "0"
        facts = {"rc": value("rc")}
        prefix = "failed: " if has_failed else ""
        return Alert(
            kind="fencing-failed" if has_failed else "fenced",
            subject=node,
            facts=facts,
            sentence=f"fencing of {node}: {prefix}{description or value('rc')}",
        )
    if value("task") == "monitor" and value("interval") in ("", "0", "0s") and value("rc") in RUNNING_RCS:
        # A probe, as after pcs resource refresh: the resource runs unexpectedly, and nothing has failed.
        return None
    if value("status") == CANCELLED_STATUS:
        return None
    if kind == "resource" and value("rc") not in ("", value("target_rc"), str(PENDING_RC)):
        resource = value("rsc")
        task = value("task")
        facts = {"node": node, "operation": task, "rc": value("rc"), "interval": value("interval")}
        return Alert(
            kind="operation-failed",
            subject=resource,
            facts=facts,
            sentence=f"{task} of {resource} failed on {node} with {value('rc')}: {description}".rstrip(": "),
        )
    return None


def query_reason(host: Host, environ: Mapping[str, str]) -> str:
    """Return the agent's reason for the result of an operation; nothing if it gave none, or if that is not known.

    Pacemaker passes it to no alert agent (lrmd_send_resource_alert), and keeps it in the CIB.
    """
    module_finder.add_libraries()
    event = tuple(environ.get(f"CRM_alert_{name}") for name in ("node", "rsc", "task", "interval", "rc"))
    with contextlib.suppress(CommandError, UserError, ValueError, ImportError):
        from kvmha.tools.pacemaker import cib
        from kvmha.tools.pacemaker.cib import node_status

        at = int(environ.get("CRM_alert_timestamp_epoch", ""))
        for _ in host.poll(REASON_TIMEOUT_S, REASON_INTERVAL_S):
            results = node_status.operation_results(cib.query_document(host, timeout=REASON_TIMEOUT_S).root)
            for each in reversed(results):
                is_same = (each.node, each.resource, each.operation, str(each.interval_ms), str(each.rc)) == event
                # The record of an earlier failure stays until this one replaces it. A busy node tells events late.
                is_recent = each.at + each.took_ms / 1000 >= at - SAME_EVENT_S
                if is_same and (is_recent or str(each.took_ms) == environ.get("CRM_alert_exec_time")):
                    return each.reason
    return ""


def with_reason(failure: Alert, reason: str) -> Alert | None:
    """Return the alert of an operation with the agent's reason; None for a guest that a person has paused."""
    if not reason:
        return failure
    facts = {**failure.facts, "reason": reason}
    if facts["rc"] not in DEGRADED_RCS:
        sentence = f"{facts['operation']} of {failure.subject} failed on {facts['node']}: {reason}"
    elif reason.endswith(PAUSED_ON_PURPOSE):
        return None
    else:
        sentence = f"{failure.subject} is degraded on {facts['node']}: {reason}"
    return failure.replace(sentence=sentence, facts=facts)


def run(environ: Mapping[str, str], host: Host) -> int:
    """Send the alert for one event; return 1 if it did not reach all who should get it, which Pacemaker only logs."""
    deadline = host.now() + TIMEOUT_S
    event_alert = parse_event(environ)
    if event_alert is not None and event_alert.kind == "operation-failed":
        event_alert = with_reason(event_alert, query_reason(host, environ))
    failures: list[str] = []
    if event_alert is not None:
        # The same for all recipients, for each of whom Pacemaker starts a process.
        event = ".".join(environ.get(f"CRM_alert_timestamp_{part}", "") for part in ("epoch", "usec")).strip(".")
        recipient = environ.get("CRM_alert_recipient", "")
        alert.send(
            host,
            event_alert.replace(is_detail=True),
            seconds=deadline - host.now(),
            recipient=recipient,
            event=event,
            failures=failures,
        )
    for reason in failures:
        print(f"kvmha: not sent: {reason}", file=sys.stderr, flush=True)
    return 1 if failures else 0


def main() -> NoReturn:
    """Run as the agent's process."""
    os._exit(run(os.environ, Host()))
