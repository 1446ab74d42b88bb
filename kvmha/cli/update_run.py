"""kvmha update run: update the nodes, one after the other."""

from __future__ import annotations

import os
import sys
from functools import partial

from kvmha import alert
from kvmha.alert import Alert
from kvmha.cli import output
from kvmha.cli.migration_progress import TerminalReporter
from kvmha.cli.update_lines import difference_lines, plan_lines, status_lines
from kvmha.drill import drill_store, orphaned
from kvmha.drill.node_access import NodeAccess
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.nodes import own_name
from kvmha.policy import drill_gates, update_run
from kvmha.policy.update_run import NodeUpdate, UpdateRun
from kvmha.tools import service_clients
from kvmha.update import cluster_record, handover, node_membership
from kvmha.update import plan as update_plan
from kvmha.update.runner import UpdateRunner

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host

STOPPED, REFUSED, INTERRUPTED = 1, 2, 130
"""The exit codes of a run that has stopped, of one that has changed nothing, and of one that was ended."""

ALERT_TIMEOUT_S = 30.0


def run_update(args: argparse.Namespace, host: Host) -> int:
    """Update the nodes, and print how that goes; without a terminal, people get an alert if it cannot go on."""
    try:
        return _run_update(args, host)
    except (UserError, CommandError) as error:
        _send_alert(host, f"update not run: {error}")
        raise


def _run_update(args: argparse.Namespace, host: Host) -> int:
    for name in args.despite:
        if name not in drill_gates.GATES:
            raise no_such("gate", name, drill_gates.GATES, option="--despite")
    services = [service_clients.parse_target(text) for text in args.watch]
    access = NodeAccess(host)
    lock = host.lock(drill_store.LOCK, timeout=0.2)
    if lock is None:
        raise UserError("a drill or another update is run from this node (wait for its end, or end it)")
    try:
        host.write(drill_store.RUNNER_PID_FILE, str(os.getpid()))
        for line in orphaned.revert_orphaned(access):
            print(line, flush=True)
        run = _continue_run(args, access) if args.continues else _prepare_run(args, access)
        if run is None:
            return 0
        runner = UpdateRunner(
            access, run, TerminalReporter(host, is_quiet=False),
            services=update_plan.find_services(host, services), accepts_one_way=partial(_accepts_one_way, args),
        )  # fmt: skip
        code = _update_nodes(runner, pauses=args.pause)
    finally:
        host.remove(drill_store.RUNNER_PID_FILE)
        host.unlock(lock)
    if code is None:
        node = handover.hand_over(access, runner.run, _format_options(args))
        print(f"{access.here}: updated from {node}, which goes on now (kvmha update status there shows how it goes)")
    return code or 0


def _prepare_run(args: argparse.Namespace, access: NodeAccess) -> UpdateRun | None:
    """Return a new run; None if all nodes are up to date. Raises UserError if something speaks against it."""
    nodes = update_plan.choose_nodes(access.host, args.node)
    try:
        last = cluster_record.read(access.host)
    except UserError:
        # If it left a node in standby, a gate is closed.
        last = None
    node = last.next_node if last is not None else None
    if node is not None and node.is_in_progress and not node_membership.is_in_use(access, node.node):
        state = update_run.describe_safe_state(node, is_in_use=False)
        raise UserError(f"the last update is not finished: {state} (kvmha update run --continue finishes it)")
    handover.refuse_second_run(access, last)
    plans = update_plan.plan_update(access, nodes)
    output.print_wrapped(plan_lines(plans, ()))
    problems = [f"{plan.node}: {problem}" for plan in plans for problem in plan.problems]
    if problems:
        raise UserError(f"nothing was changed: {'; '.join(problems)}")
    if all(plan.is_up_to_date for plan in plans):
        output.print_wrapped(difference_lines(update_run.shorten_differences(update_plan.compare_packages(access))))
        print("nothing can be installed" if any(plan.left_out for plan in plans) else "every node is up to date")
        return None
    return UpdateRun(
        began_at=access.host.wall_clock(), runner=access.here, state=update_run.RUNNING, despite=tuple(args.despite),
        nodes=tuple(
            NodeUpdate(
                node=plan.node, phase=update_run.DONE if plan.is_up_to_date else update_run.WAITING,
                updates=plan.updates, needs_reboot=plan.needs_reboot, expected_s=round(plan.seconds),
                left_out=tuple(update.name for update in plan.left_out),
            )
            for plan in plans
        ),
    )  # fmt: skip


def _continue_run(args: argparse.Namespace, access: NodeAccess) -> UpdateRun:
    """Return the run that has stopped. Raises UserError if there is none, or it is still under way."""
    if args.node:
        raise UserError("--node: cannot be used with --continue")
    last = cluster_record.read(access.host)
    if last is None or last.next_node is None:
        raise UserError("no update to continue (kvmha update run starts one)")
    handover.refuse_second_run(access, last)
    return last.replace(despite=tuple(dict.fromkeys((*last.despite, *args.despite))))


def _update_nodes(runner: UpdateRunner, *, pauses: bool) -> int | None:
    """Update all nodes but this one; return the exit code, or None if another node has to go on."""
    try:
        with Interruptible():
            while (node := runner.run.next_node) is not None:
                if node.node == runner.access.here:
                    return None
                runner.update_node(node)
                if pauses and runner.run.next_node is not None:
                    print("paused (kvmha update run --continue goes on with the next node)")
                    return 0
    except KeyboardInterrupt:
        _print_stop(runner, "interrupted")
        return INTERRUPTED
    except (UserError, CommandError) as error:
        _print_stop(runner, str(error))
        return STOPPED if any(node.began_at for node in runner.run.nodes) else REFUSED
    output.print_wrapped(status_lines(runner.run, runner.host.wall_clock()))
    return 0


def _print_stop(runner: UpdateRunner, reason: str) -> None:
    """Print why the update has stopped, and what the state is; without a terminal, people get an alert."""
    state = node_membership.describe_safe_state(runner.access, runner.run)
    sentence = f"update stopped: {reason}; {state} (kvmha update run --continue goes on)"
    print(f"kvmha: {sentence}", file=sys.stderr, flush=True)
    _send_alert(runner.host, sentence)


def _send_alert(host: Host, sentence: str) -> None:
    if not sys.stdin.isatty():
        alert.send(
            host, Alert(kind="update-stopped", subject=own_name(host), sentence=sentence), seconds=ALERT_TIMEOUT_S
        )


def _accepts_one_way(args: argparse.Namespace, problem: str) -> bool:
    """Tell whether to go on although guests cannot return to old nodes, or those cannot join again."""
    print(f"no way back from here: {problem}", flush=True)
    if args.one_way or not sys.stdin.isatty():
        return bool(args.one_way)
    try:
        answer = input("Go on all the same? [y/N] ")
    except EOFError:
        return False
    return answer.strip().lower() in ("y", "yes")


def _format_options(args: argparse.Namespace) -> tuple[str, ...]:
    """Return the options for the node that goes on."""
    return (*(f"--watch={text}" for text in args.watch), *(["--one-way"] if args.one_way else []))
