"""kvmha drill plan and run: show what a drill would do and whether it may run, and run it."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
from collections.abc import Iterator

from kvmha.cli import output
from kvmha.cli.drill import report
from kvmha.cli.messages import check_confirmation, confirm
from kvmha.cluster.downtime.drill_records import PASSED
from kvmha.features.drill import gated_run, preparation
from kvmha.features.drill.preparation import Prepared
from kvmha.features.drill.request import DrillRequest
from kvmha.host import Host
from kvmha.policy.drills.drill_gates import GATE_KEYS
from kvmha.record import plain

NOT_PASSED = 1
"""The exit code of a drill that did not end as expected; of a plan, that a gate is closed."""


class TerminalOperator:
    """The person at the terminal, with the options --confirm, --json and --dry-run."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.confirmation: str | None = args.confirm
        self.is_json = args.json
        self.is_dry_run = args.dry_run

    def show_plan(self, prepared: Prepared) -> None:
        """Print the plan, unless JSON is asked for."""
        if not self.is_json:
            output.print_wrapped(plan_lines(prepared))

    def show_message(self, text: str) -> None:
        """Print a step to standard error."""
        # The terminal may be gone, or the reader; the report has the messages, and the drill is still reverted.
        with contextlib.suppress(OSError):
            print(text, file=sys.stderr, flush=True)

    def check_confirmation(self, target: str | None) -> None:
        """Raise UserError if --confirm has another name, or nobody can be asked. A dry run needs no confirmation."""
        if self.confirmation is None and not self.is_dry_run:
            check_confirmation(target or "TARGET", None)
        elif self.confirmation is not None and target:
            check_confirmation(target, self.confirmation)

    def confirm(self, target: str, question: str) -> bool:
        """Have the target's name typed, unless --confirm has it; tell whether it was asked for. Raises UserError."""
        if self.is_dry_run and self.confirmation is None:
            return False
        with contextlib.redirect_stdout(sys.stderr if self.is_json else sys.stdout):
            confirm(target, self.confirmation, question)
        return self.confirmation is None


def plan_handler(args: argparse.Namespace, host: Host) -> int:
    """Print the plan."""
    prepared = preparation.prepare_drill(_make_request(args), host)
    if args.json:
        print(json.dumps(plan_as_json(prepared), indent=2))
    else:
        output.print_wrapped(plan_lines(prepared))
    return 0 if all(gate.is_well for gate in prepared.gates) else NOT_PASSED


def run_handler(args: argparse.Namespace, host: Host) -> int:
    """Run the drill, and print its outcome."""
    changes = output.start_report(args)
    request = _make_request(args)
    operator = TerminalOperator(args)
    if args.dry_run:
        changes.finish(**plan_as_json(gated_run.check_drill(host, request, operator)))
        return 0
    outcome, earlier = gated_run.run_drill(host, request, operator)
    if not args.json:
        output.print_wrapped(report.report_lines(outcome, earlier))
    changes.finish(**report.report_as_json(outcome))
    return 0 if outcome.result == PASSED else NOT_PASSED


def _make_request(args: argparse.Namespace) -> DrillRequest:
    values = {name: value for name, value in vars(args).items() if name in DrillRequest._fields}
    values.update({name: tuple(value) for name, value in values.items() if isinstance(value, list)})
    return DrillRequest(**values)


def plan_as_json(prepared: Prepared) -> dict[str, object]:
    """Return the plan for programs."""
    return {
        "drill": plain(prepared.drill),
        "order": plain(prepared.order),
        "expected": plain(prepared.inputs.expected),
        "gates": plain(prepared.gates, GATE_KEYS),
    }


def plan_lines(prepared: Prepared) -> Iterator[str]:
    """Yield the plan for people."""
    drill = prepared.drill
    spec = prepared.order
    yield f"drill {drill.name} of {spec.guest or spec.node}"
    which = f" (link {spec.link})" if spec.link else f" (level {spec.level})" if spec.level else ""
    yield f"  does: {drill.message}{which}"
    yield f"  reverted: {drill.undone}"
    if spec.hold_s:
        yield f"  duration: {spec.hold_s:g} s at most"
    yield f"  ends: when the cluster has recovered, or after {spec.limit_s:g} s"
    for text in prepared.inputs.expected.messages:
        yield f"  predicted: {text}"
    for fate in prepared.inputs.expected.fates:
        recovery = f", back after {fate.back_s:.1f} s" if fate.back_s is not None else ""
        yield f"  predicted: {fate.name} {fate.how}{' on ' + ' '.join(fate.nodes) if fate.nodes else ''}{recovery}"
    watched = ", ".join(target.name for target in prepared.inputs.targets)
    yield f"  queried services: {watched or 'none (--watch GUEST=tcp://HOST:PORT adds one)'}"
    for gate in prepared.gates:
        state = "open  " if gate.is_well else "CLOSED"
        remedy = " (" + gate.remedy + ")" if gate.remedy and not gate.is_well else ""
        yield f"  gate {gate.code}: {state} {gate.said}" + remedy
