"""kvmha at-node NAME [REQUEST]: answer a call of kvmha itself (``nodes/calls.py``). Not for people."""

from __future__ import annotations

import importlib
import json
import sys

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import calls, own_name, previous_release
from kvmha.record import Record, plain
from kvmha.remedy import about
from kvmha.store.decoding import from_plain

CALLS = {
    "alerts-test": "kvmha.alert.trial",
    "backup-from-snapshot": "kvmha.features.backup.peer_backup",
    "backup-give-back": "kvmha.features.backup.last_backup",
    "backup-last": "kvmha.features.backup.last_backup",
    "backup-run": "kvmha.features.backup.manual_run",
    "backup-when-idle": "kvmha.features.backup.last_backup",
    "cluster-facts": "kvmha.cluster.state.own_facts",
    "cluster-shutdown": "kvmha.features.power.node_shutdown",
    "cluster-try-ports": "kvmha.features.apply.host_ports",
    "drbd-heal": "kvmha.actions.replication.heal",
    "drbd-lease": "kvmha.actions.pools.held_disks",
    "drbd-promote": "kvmha.features.power.lone_replicas",
    "drbd-release": "kvmha.actions.pools.held_disks",
    "drbd-replica": "kvmha.actions.replication.replica_query",
    "drbd-sums": "kvmha.actions.replication.page_comparison",
    "drill-allocate-memory": "kvmha.features.drill.faults.load",
    "drill-guard-power": "kvmha.features.drill.level_check",
    "drill-guard-runner": "kvmha.features.drill.orphaned",
    "drill-inject": "kvmha.features.drill.inject",
    "drill-kill-agent": "kvmha.features.drill.faults.daemons",
    "drill-kill-time": "kvmha.features.drill.faults.daemons",
    "drill-observe": "kvmha.features.drill.node_observer",
    "drill-plan": "kvmha.features.drill.inject",
    "drill-revert": "kvmha.features.drill.faults.node_fault",
    "drill-send-packets": "kvmha.features.drill.faults.load",
    "fence-prove": "kvmha.features.drill.fence_proof",
    "guest-console": "kvmha.cli.guests.guest_console",
    "guest-disks-and-secrets": "kvmha.actions.admission.same_things",
    "host-facts": "kvmha.cluster.state.own_facts",
    "image-catch-up": "kvmha.actions.images.catch_up",
    "image-fetch": "kvmha.actions.images.node_copies",
    "image-list": "kvmha.actions.images.node_copies",
    "image-tidy": "kvmha.actions.images.catch_up",
    "incidents-keep": "kvmha.features.incidents.writer",
    "node-readiness": "kvmha.features.drill.node_observer",
    "ping": "kvmha.nodes.calls",
    "pool-used-parts": "kvmha.actions.pools.used_parts",
    "pool-users": "kvmha.actions.pools.disk_users",
    "report-records": "kvmha.features.report.node_records",
    "rto-outages": "kvmha.actions.status.recovery_limits",
    "tasks-list": "kvmha.actions.command_frame.cluster_tasks",
}
"""By the name of each call, the module with its function. A call loads no other."""


def run(host: Host, words: list[str]) -> int:
    """Answer the request on standard input with a reply, or only do the work of one in the arguments."""
    if len(words) == 2:
        _do_work(host, *words)
        return 0
    if len(words) != 1:
        raise UserError("at-node: only for kvmha itself (expected NAME and a request)")
    try:
        answer = _do_work(host, words[0], sys.stdin.read())
    except (UserError, CommandError, OSError) as error:
        calls.say(calls.format_reply(error))
        return calls.find_exit_code(error)
    calls.say(calls.format_reply(answer))
    return 0


def run_for_previous_release(host: Host, name: str, text: str) -> int:
    """Answer a call that has come as a command line of the previous release."""
    calls.say(previous_release.format_answer(name, plain(_do_work(host, name, text)), calls.PROTOCOL))
    return 0


def _do_work(host: Host, name: str, text: str) -> Record:
    if name not in CALLS:
        raise calls.OldNodeError(own_name(host))
    importlib.import_module(CALLS[name])
    request_class, function = calls.ANSWERS[name]
    try:
        request = from_plain(request_class, json.loads(text))
    except ValueError as error:
        raise UserError(about(name, f"not a valid request: {error}")) from None
    return function(host, request)
