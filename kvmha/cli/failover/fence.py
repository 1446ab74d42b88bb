"""kvmha fence: prove that fencing works, and switch fenced nodes on."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator, Sequence

from kvmha.cli import output
from kvmha.cli.drill import report
from kvmha.cli.drill.run import TerminalOperator, plan_as_json
from kvmha.cli.messages import own_node
from kvmha.cluster.downtime.drill_records import PASSED
from kvmha.cluster.facts import Facts
from kvmha.cluster.state import fence_trials
from kvmha.errors import UserError
from kvmha.features.drill import fence_proof
from kvmha.features.power.start import power_on_fenced
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.fencing import fencing_proof, level_proofs
from kvmha.policy.fencing.fencing_proof import PathProof
from kvmha.policy.fencing.level_proofs import LevelProof
from kvmha.policy.values.formats import format_age
from kvmha.record import plain

MAYBE_OFF = 1
"""The exit code if a node may still be without power."""


def handler(args: argparse.Namespace, host: Host) -> int:
    """Try the paths of this node and of the others, keep the results, and print them for every path."""
    changes = output.start_report(args)
    count = _parse_count(args.count)
    _check_power_cycle_options(args)
    facts = fence_proof.gather_facts(host)
    paths = fence_proof.choose_paths(facts, args.node)
    access = NodeAccess(host, own_node(host, facts.node_names), is_shared=False)
    cycle = _make_power_cycle(args, access, facts) if args.power_cycle else None
    paths = tuple(path for path in paths if path.node == access.here or not args.here)
    only_plans = args.dry_run and not args.show
    not_asked: dict[str, str] = {}
    extra: dict[str, object] = {}
    if only_plans:
        for path in paths:
            changes.step(f"would try {path.device} for {path.target} from {path.node}")
    elif not args.show:
        fence_proof.try_here(access, facts, paths, count=count, report=_print_progress)
        if not args.here:
            not_asked = fence_proof.try_on_other_nodes(access, facts, args.node, count=count, report=_print_progress)
        # Results are recorded by now, so a cluster that does not answer is a failure and no refusal.
        facts = fence_trials.gather_facts(host)
    has_passed = True
    if cycle is not None:
        has_passed, extra["power_cycle"] = _cycle_power(args, cycle)
        facts = fence_trials.gather_facts(host)
    now = host.wall_clock()
    judged = fencing_proof.judge_paths(paths, fence_trials.recorded_trials(facts), now=now)
    targets = dict.fromkeys(path.target for path in paths)
    levels = [proof for target in targets for proof in fence_trials.judge_levels(facts, target)]
    if not args.json and not only_plans:
        output.print_table(COLUMNS, _table_rows(judged, now=now))
        if len(levels) > len(targets):
            print()
            output.print_table(LEVEL_COLUMNS, (_level_row(proof, now=now) for proof in levels))
        for line in _result_lines(judged, not_asked, now=now):
            print(line)
        for proof in levels:
            if proof.state == level_proofs.FAILED:
                print(level_proofs.describe_failure(proof))
    changes.finish(**_paths_as_json(judged, not_asked, now=now), levels=plain(levels), **extra)
    is_proven = has_passed and judged and all(judgement.is_proven for judgement in judged)
    return 0 if is_proven or (only_plans and judged) else fence_proof.UNPROVEN


def _check_power_cycle_options(args: argparse.Namespace) -> None:
    """Raise UserError for options that cannot be used together."""
    if not args.power_cycle:
        if args.confirm or args.open_gates:
            raise UserError("--confirm and --override: need --power-cycle")
        if args.level is not None:
            raise UserError("--level: needs --power-cycle")
        return
    if not args.node:
        raise UserError("--power-cycle: needs --node")
    if args.here or args.show:
        raise UserError(f"--power-cycle: cannot be used with {'--here' if args.here else '--show'}")


def _make_power_cycle(args: argparse.Namespace, access: NodeAccess, facts: Facts) -> fence_proof.PowerCycle:
    if args.level is not None and args.level not in list("123456789"):
        raise UserError(f"--level: invalid number: {args.level} (expected 1 to 9)")
    return fence_proof.PowerCycle(
        access, facts, args.node, level=int(args.level or 0), description=args.description, open_gates=args.open_gates
    )


def _cycle_power(args: argparse.Namespace, cycle: fence_proof.PowerCycle) -> tuple[bool, object]:
    """Run and print the drill; return whether it has passed, and its JSON."""
    if args.dry_run:
        return True, plan_as_json(cycle.check(TerminalOperator(args)))
    outcome, earlier = cycle.run(TerminalOperator(args))
    if not args.json:
        output.print_wrapped(report.report_lines(outcome, earlier))
    return outcome.result == PASSED, report.report_as_json(outcome)


def _print_progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def switch_on(args: argparse.Namespace, host: Host) -> int:
    """Switch the noted nodes on, and print the result for each."""
    results = power_on_fenced(host, is_dry_run=args.dry_run)
    if not args.json:
        success = "would be switched on" if args.dry_run else "switched on"
        for node, reason in results.items():
            print(f"{node}: may still be off: {reason}" if reason else f"{node}: {success}")
        if not results:
            print("no fenced node is waiting to be switched on")
    output.start_report(args).finish(**results)
    return MAYBE_OFF if any(results.values()) else 0


def _parse_count(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= fencing_proof.MOST_TRIES:
        raise UserError(f"--count: invalid number: {text} (expected 1 to {fencing_proof.MOST_TRIES})")
    return int(text)


def _paths_as_json(judged: Sequence[PathProof], not_asked: dict[str, str], *, now: float) -> dict[str, object]:
    rows = []
    for judgement in judged:
        trial = judgement.trial
        rows.append(
            {
                **plain(judgement.path),
                "is_proven": judgement.is_proven,
                "state": trial.state if trial is not None else "untried",
                "at": trial.at if trial is not None else None,
                "age_s": round(now - trial.at, 1) if trial is not None else None,
                "median_s": fencing_proof.percentile(trial.seconds, 50) if trial and trial.seconds else None,
                "p90_s": fencing_proof.percentile(trial.seconds, 90) if trial and trial.seconds else None,
                "cycled_at": (trial.cycled_at or None) if trial is not None else None,
                "worst_s": max(trial.seconds) if trial and trial.seconds else None,
                "said": trial.said if trial is not None else "",
            }
        )
    is_proven, summary = fencing_proof.summarize_proofs(judged, now=now)
    return {"is_proven": is_proven is True, "said": summary, "paths": rows, "not_asked": not_asked}


COLUMNS = ("target", "device", "from", "state", "median", "90 %", "worst", "tried", "switched")


def _table_rows(judged: Sequence[PathProof], *, now: float) -> Iterator[tuple[str, ...]]:
    for judgement in judged:
        path = judgement.path
        trial = judgement.trial
        if trial is None:
            yield path.target, path.device, path.node, "untried", "-", "-", "-", "never", "never"
            continue
        times = [
            f"{value:.2f} s" if trial.seconds else "-"
            for value in (*(fencing_proof.percentile(trial.seconds, part) for part in (50, 90, 100)),)
        ]
        ages = [format_age(now - at) if at else "never" for at in (trial.at, trial.cycled_at)]
        yield path.target, path.device, path.node, trial.state, *times, *ages


LEVEL_COLUMNS = ("target", "level", "devices", "state", "tested", "off after")


def _level_row(proof: LevelProof, *, now: float) -> tuple[str, ...]:
    age = format_age(now - proof.at) if proof.at else "never"
    seconds = f"{proof.off_s:.1f} s" if proof.off_s else "-"
    return proof.target, str(proof.level), ", ".join(proof.devices), proof.state, age, seconds


def _result_lines(judged: Sequence[PathProof], not_asked: dict[str, str], *, now: float) -> Iterator[str]:
    """Yield a line for each path that failed and each node that did not try, and one for all paths."""
    yield ""
    for judgement in judged:
        if judgement.trial is not None and not judgement.trial.is_good:
            yield f"{judgement.path.device} from {judgement.path.node}: {judgement.trial.said}"
    for node, reason in not_asked.items():
        yield f"{node}: did not try its devices now: {reason}"
    yield fencing_proof.summarize_proofs(judged, now=now)[1]
