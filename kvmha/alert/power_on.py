"""The alert agent that switches a fenced node on again, once its guests are being started elsewhere.

Pacemaker starts a lost node's guests when its fencing is complete, and a fencing by reboot is complete only when the
node has power again, for which the guests need not wait. So the templates have fence devices only switch off, and this
agent has the cluster switch the node on a moment later. All remaining nodes get the event; the coordinator acts.

Only nodes that the alert's option ``power_on`` names are switched on, and only while all of their devices switch power:
the configuration is read again right before. A node whose device has merely cut it off from its disks may still write,
and must stay cut off.

A node in somebody's standby or maintenance that the cluster has lost stays off: they may have their hands in it.
So does one in a boot loop (``boot_loop``), for as long as no guest needs it: its note stays, and the timer checks that.

handlers/power-on first writes a note of each such node to disk, which stays until the node has power, is to stay off,
or people know. kvmha-power.timer acts on a note that this agent has left, and so does the next boot: one of a
pair would otherwise wait for the other without quorum.
Earlier versions wrote a note of every fenced node, so the alert in the configuration decides, not the note.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, NoReturn

from kvmha import alert
from kvmha.alert import boot_loop, transient_standby
from kvmha.errors import UserError
from kvmha.host import NOTE_LIMIT_S, CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.fencing.power_agents import POWER_ON_NODES, power_on_error
from kvmha.problem import Problem
from kvmha.remedy import advise, problem_of
from kvmha.store.attributes import SHUTTING_DOWN, UPS_STANDBY
from kvmha.store.files import POWER_ON_NOTES, STANDBY_NOTES
from kvmha.tools.pacemaker import crm_mon, crm_node, stonith_admin
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, FenceEvent

# The CIB needs lxml, which a handler finds only after add_libraries.
if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Cib

# Pacemaker's variables for a fencing (*Pacemaker Explained*, Alerts). CRM_alert_task has no action there, but
# "st_notify_fence" (seen with 2.1.5): only the history tells whether it was a reboot.
NODE_VARIABLE = "CRM_alert_node"
RC_VARIABLE = "CRM_alert_rc"
DESCRIPTION_VARIABLE = "CRM_alert_desc"

# How often the coordinator tries, and the seconds between two looks; handlers/power-on has waited before the first.
ATTEMPTS = 2
INTERVAL_S = 20.0

WAIT_S = 120.0
"""Seconds for which the agent waits for a coordinator to act: the loss of one is known after token and consensus."""

OVERDUE_S = 150.0
"""Seconds after which a note is the timer's."""

NO_FENCING = "the cluster knows of no fencing"
IS_BACK = "it is back"
UNDER_WAY = "another fencing of it is under way"
"""One look at these decides nothing. A node that is fenced as a member is shown online until its loss is noticed."""

STUCK_S = 900.0
"""Seconds after which people are told of a node that waits for the end of another fencing."""

QUERY_TIMEOUT_S = 30.0

SETTLE_S = 30.0
"""Seconds after a fencing by which the remaining replicas have their scores."""

IN_LOOP = "it is in a boot loop"

SLACK_S = 5.0
"""Seconds by which the times of one event may differ in the history, the alert and this node's clock."""

BOOT_TIMEOUT_S = 600.0
"""Seconds that the cluster's services may take to come up after a boot."""

POLL_S = 5.0


def find_reason_against(host: Host, status: ClusterStatus, node: str) -> str:
    """Return why a fenced node must not be switched on; empty if it may."""
    if any(other.is_online and SHUTTING_DOWN.place in other.attributes for other in status.nodes):
        return "the cluster shuts down"
    last = _find_last(host, status, node, "success")
    is_back = any(each.name == node and (each.is_online or each.is_pending) for each in status.nodes)
    if any(fencing.target == node and fencing.status == "pending" for fencing in status.fencings):
        return IS_BACK if is_back else UNDER_WAY
    # A power-on after the fencing removes the note.
    if last is not None and last.action == "on" and _read_note(host, node) is None:
        return "it was switched on"
    if last is not None and last.action == "off":
        # Somebody may be working on the open machine.
        return "it was switched off on purpose"
    if is_back:
        return IS_BACK
    return NO_FENCING if last is None else ""


def _without_stale_join(host: Host, status: ClusterStatus, node: str) -> ClusterStatus:
    """Return the status without a node that is shown as joining, and is no member.

    If a pair's links return during the fencing, the target may win an election just before it goes off. The survivor
    then waits for it without end, and no coordinator records its loss (seen with 2.1.5). Its boot ends that, or
    features/power/lost_election.py.
    """
    if not _is_stale_join(host, status, node):
        return status
    return status.replace(nodes=tuple(each for each in status.nodes if each.name != node))


def _is_stale_join(host: Host, status: ClusterStatus, node: str) -> bool:
    node_status = status.node(node)
    return node_status is not None and node_status.is_pending and crm_node.is_absent(host, node)


def _tell_of_wait(host: Host, status: ClusterStatus, node: str) -> None:
    here = own_name(host, (each.name for each in status.nodes))
    message = "fenced, but Pacemaker waits for its return. No guest starts, and guests on DRBD stand still"
    remedy = advise(f"kvmha cluster start --without {node}", node=here, condition=f"if {node} does not boot, run")
    alert.tell(host, Problem(code="node-awaited", subject=node, said=message, remedy=remedy))


def _find_last(host: Host, status: ClusterStatus, node: str, *results: str) -> FenceEvent | None:
    """Return the last event from the noted fencing until now.

    The history has only times of day to order it. What lies outside those two was timed by another clock, or is over.
    """
    since = (_read_fencing_time(host, node) or 0.0) - SLACK_S
    until = host.wall_clock() + SLACK_S
    events = (each for each in status.fencings if each.target == node and each.status in results)
    timed = [(crm_mon.parse_time(each.completed) or 0.0, each) for each in events]
    recent = [(at, each) for at, each in timed if since <= at <= until]
    return max(recent, key=lambda pair: pair[0])[1] if recent else None


def is_set_aside(host: Host, status: ClusterStatus, live: Cib | None, node: str) -> bool:
    """Tell whether a node was lost in a standby or maintenance that is not that of an update or of its UPS."""
    from kvmha.cluster.state.update_record import find_updated_node
    from kvmha.tools.pacemaker.cib import is_true

    last = _find_last(host, status, node, "success")
    if live is None or (last is not None and not last.is_by_cluster) or find_updated_node(live) == node:
        return False
    attributes = next((each.attributes for each in live.nodes if each.name == node), {})
    is_standby = is_true(attributes.get("standby", "")) and UPS_STANDBY.place not in attributes
    if is_standby or is_true(attributes.get("maintenance", "")):
        return True
    return host.call_with_timeout(
        lambda: transient_standby.is_noted(host, node), what=STANDBY_NOTES.path, timeout=QUERY_TIMEOUT_S
    )


def run(environ: Mapping[str, str], host: Host) -> int:
    """Handle one event; return 0 if nothing is left to do for the node, 1 if it may still be without power."""
    node = environ.get(NODE_VARIABLE, "")
    if environ.get(RC_VARIABLE) != "0" or node not in environ.get(POWER_ON_NODES, "").split():
        return 0
    is_loop = boot_loop.count_event(host, node, environ.get(DESCRIPTION_VARIABLE, "")).is_loop
    if is_loop:
        host.sleep(SETTLE_S)
    error, is_decided = _ensure_power_on(host, node, is_loop=is_loop)
    if error == IN_LOOP:
        message, remedy = boot_loop.describe(node, boot_loop.read(host, node))
        alert.tell(host, Problem(code="boot-loop", subject=node, said=problem_of(message), remedy=remedy))
        return 0
    if error:
        _send_alert(host, node, error)
    if is_decided:
        with contextlib.suppress(OSError):
            host.call_in_child(lambda: POWER_ON_NOTES.entry(node).remove(host), what=POWER_ON_NOTES.path)
    return 1 if error else 0


def _ensure_power_on(host: Host, node: str, *, is_loop: bool) -> tuple[str, bool]:
    """Have a fenced node switched on, here or by another coordinator.

    Return why it may still be off, and whether a coordinator has dealt with it.
    """
    error = ""
    attempts = 0
    failures = 0
    for _ in host.poll(WAIT_S, INTERVAL_S):
        try:
            status = crm_mon.query(host, timeout=QUERY_TIMEOUT_S)
            if status is None:
                return "", False
            reason = find_reason_against(host, _without_stale_join(host, status, node), node)
            if reason in (IS_BACK, UNDER_WAY, NO_FENCING):
                error = ""
                continue
            if reason:
                return "", True
            coordinator = status.coordinator
            if coordinator == own_name(host, (node_status.name for node_status in status.nodes)):
                attempts += 1
                return _switch_on(host, status, node, is_loop=is_loop) or "", True
            # The coordinator may have failed unnoticed, and this node may be the next one.
            error = "" if coordinator else "the cluster has no coordinator"
            last = _find_last(host, status, node, "success", "failed")
            failures += bool(coordinator and last is not None and last.action == "on")
        except (CommandError, UserError) as failure:
            error = str(failure)
        if ATTEMPTS in (attempts, failures):
            return error, True
    return error, False


def _switch_on(host: Host, status: ClusterStatus, node: str, *, is_loop: bool, is_dry_run: bool = False) -> str | None:
    """Have the cluster switch a node on; return why it must not be, or None for a node that is to stay off.

    Raises CommandError, UserError.
    """
    # Imported only by the coordinator: it takes processor time from the guests that are being started.
    from kvmha.cluster.state import fence_trials

    if not is_dry_run and _is_stale_join(host, status, node):
        _tell_of_wait(host, status, node)
    facts = fence_trials.gather_facts(host)
    if node not in facts.nodes_powered_on_later or is_set_aside(host, status, facts.cib, node):
        return None
    error = power_on_error(device.agent for level in facts.fencing_of(node) for device in level)
    if is_loop and not error and not boot_loop.is_needed(host):
        return IN_LOOP
    if not error and not is_dry_run:
        # A node that is on already stays on.
        host.run(*stonith_admin.on_argv(node), timeout=stonith_admin.ON_LIMIT + 5.0)
        if is_loop:
            message = "in a boot loop, but switched on: guests need its data or vote"
            alert.tell(host, Problem(code="boot-loop", subject=node, said=message))
    return error


def read_notes(host: Host) -> dict[str, float]:
    """Return the noted nodes, and the seconds since their fencing. A note without a time is overdue."""
    times = {node: _read_fencing_time(host, node) for node in POWER_ON_NOTES.list_entries(host)}
    # The clock may have been set back since.
    return {node: 2 * OVERDUE_S if at is None else abs(host.wall_clock() - at) for node, at in times.items()}


def power_on_noted_nodes(host: Host, *, is_dry_run: bool = False) -> dict[str, str]:
    """Switch on the noted nodes; return for each why it may still be off, or an empty text.

    This is done without quorum as well: the missing nodes may be the ones without power. A dry run does not wait for
    the cluster to start.
    """
    return _end_notes(host, read_notes(host), 0.0 if is_dry_run else BOOT_TIMEOUT_S, is_dry_run=is_dry_run)


def power_on_overdue_nodes(host: Host) -> dict[str, str]:
    """Do the same for the notes that the alert agent has left, if there is a coordinator. Raises CommandError."""
    notes = {node: age_s for node, age_s in read_notes(host).items() if age_s >= OVERDUE_S}
    status = crm_mon.query(host, timeout=QUERY_TIMEOUT_S) if notes else None
    if status is None or not status.coordinator:
        return {}
    return _end_notes(host, notes, 0.0, is_dry_run=False)


def _end_notes(host: Host, notes: Mapping[str, float], timeout: float, *, is_dry_run: bool) -> dict[str, str]:
    results = {}
    for node, age_s in notes.items():
        error = _power_on_noted(host, node, timeout, is_dry_run=is_dry_run)
        if error == IN_LOOP or (error == UNDER_WAY and age_s < STUCK_S):
            continue
        if error is not None:
            results[node] = error
        if error and not is_dry_run:
            _send_alert(host, node, error)
        if not is_dry_run:
            POWER_ON_NOTES.entry(node).remove(host)
    return results


def _read_fencing_time(host: Host, node: str) -> float | None:
    """Return when a node was fenced, in seconds since the epoch; None without a note that can be read."""
    try:
        return float(_read_note(host, node) or "")
    except ValueError:
        return None


def _read_note(host: Host, node: str) -> str | None:
    """Return the text of a node's note, which is empty if the disk does not tell it; None if there is no note."""
    path = f"{POWER_ON_NOTES.path}/{node}"
    try:
        return host.call_with_timeout(lambda: host.read(path), what=path, timeout=NOTE_LIMIT_S)
    except FileNotFoundError:
        return None
    except (OSError, CommandError):
        return ""


def _power_on_noted(host: Host, node: str, timeout: float, *, is_dry_run: bool) -> str | None:
    """Switch a noted node on as soon as the cluster answers; return why it may still be off; None if nothing is due."""
    error = ""
    for _ in host.poll(timeout, POLL_S):
        try:
            status = crm_mon.query(host, timeout=QUERY_TIMEOUT_S)
            if status is None or not status.coordinator:
                error = "the cluster did not start on this node"
                continue
            if status.node(node) is None:
                return "no longer a node of the cluster"
            reason = find_reason_against(host, _without_stale_join(host, status, node), node)
            # A cluster that was down as a whole has forgotten its fencings.
            if reason not in ("", NO_FENCING):
                return reason if reason == UNDER_WAY else None
            return _switch_on(host, status, node, is_loop=boot_loop.read(host, node).is_loop, is_dry_run=is_dry_run)
        except (CommandError, UserError) as failure:
            error = str(failure)
    return error


def _send_alert(host: Host, node: str, error: str) -> None:
    message = f"fenced, and cannot be switched on again: {error}"
    alert.tell(host, Problem(code="power-on-failed", subject=node, said=message))


def main() -> NoReturn:
    """Run as the agent's process."""
    os._exit(run(os.environ, Host()))
