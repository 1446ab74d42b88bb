"""kvmha drill report and history: show the results of drills."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator, Sequence

from kvmha.cli import output
from kvmha.cli.drill import revert_orphaned
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import Outcome, Recovery
from kvmha.cluster.html.report_file import write_report
from kvmha.errors import UserError
from kvmha.features.drill import catalogue, drill_statistics, report_page
from kvmha.features.drill.drill_statistics import Statistics
from kvmha.host import Host
from kvmha.policy.recovery.failover_timeline import MIN_OUTAGE_S
from kvmha.record import plain
from kvmha.remedy import advise


def show_report(args: argparse.Namespace, host: Host) -> int:
    revert_orphaned(host)
    outcomes = drill_store.read_outcomes(host)
    if not args.id and not outcomes:
        raise UserError(
            "no drill was run from this node yet", advise("kvmha drill list", "shows which drills can be run")
        )
    outcome = drill_store.read_outcome(host, args.id) if args.id else outcomes[-1]
    for path, text in (
        (args.html, report_page.render_html(outcome, outcomes, drill_store.read_journals(host, outcome.id))),
        (args.junit, report_page.render_junit(outcome)),
    ):
        if path:
            write_report(host, path, text, mode=0o600)
    if args.json:
        print(json.dumps(report_as_json(outcome), indent=2))
    else:
        output.print_wrapped(report_lines(outcome, outcomes))
    return 0


def show_history(args: argparse.Namespace, host: Host) -> int:
    revert_orphaned(host)
    outcomes = drill_store.read_outcomes(host)
    chosen = [outcome for outcome in outcomes if args.drill in (None, outcome.order.drill)]
    if args.drill and not chosen:
        # A drill that was never run is fine; one that does not exist is refused.
        catalogue.find_drill(args.drill)
    figures = drill_statistics.compute_statistics(chosen)
    if args.json:
        rows = [
            {**_outcome_as_json(outcome), "compared": drill_statistics.describe_comparison(outcome, outcomes)}
            for outcome in chosen
        ]
        print(json.dumps({"drills": rows, "figures": plain(figures)}, indent=2))
        return 0
    for outcome in chosen:
        duration = f"{outcome.recovery_s:.1f} s" if outcome.recovery_s is not None else "no outage"
        comparison = drill_statistics.describe_comparison(outcome, outcomes)
        target = outcome.order.guest or outcome.order.node
        print(f"{outcome.id}  {target}  {outcome.result}  {duration}{f'  {comparison}' if comparison else ''}")
    print(_format_figures(figures))
    return 0


def _format_figures(figures: Statistics) -> str:
    summary = f"{figures.runs} drills, {figures.passed} passed"
    if figures.mean_recovery_s is None or figures.failures_per_minute is None:
        return summary
    return (
        f"{summary}; mean time to recovery {figures.mean_recovery_s:.1f} s{_format_trend(figures.trend)}; "
        f"{figures.failures_per_minute:.2f} failures per minute{_format_trend(figures.failures_trend)}"
    )


def _format_trend(ratio: float | None) -> str:
    return f" (the later half {ratio:g} times the earlier one)" if ratio is not None else ""


def _outcome_as_json(outcome: Outcome) -> dict[str, object]:
    return {
        "id": outcome.id,
        "drill": outcome.order.drill,
        "target": outcome.order.guest or outcome.order.node,
        "result": outcome.result,
        "said": outcome.message,
        "recovery_s": outcome.recovery_s,
        "phases": drill_statistics.phase_times(outcome),
    }


def report_as_json(outcome: Outcome) -> dict[str, object]:
    """Return the result of a drill for programs."""
    return {**plain(outcome), "phases": drill_statistics.phase_times(outcome)}


def _format_recovery(recovery: Recovery) -> str:
    if recovery.answers is not None:
        return f"answers after {recovery.answers:.1f} s"
    if recovery.started is not None:
        return f"started after {recovery.started:.1f} s"
    if recovery.gap_s is not None and recovery.gap_s <= MIN_OUTAGE_S:
        return "no outage"
    # A guest that runs and was not started has migrated live, or was not affected.
    return "runs, no restart seen" if recovery.node and recovery.start_asked is None else "recovery not seen"


def report_lines(outcome: Outcome, before: Sequence[Outcome]) -> Iterator[str]:
    """Yield the result of a drill for people."""
    yield ""
    yield f"{outcome.id}: {outcome.result}{f': {outcome.message}' if outcome.message else ''}"
    for moment in outcome.moments:
        where = f" on {moment.node}" if moment.node else ""
        yield f"  {moment.at:8.2f} s  {moment.phase} {moment.subject}{where}"
    for recovery in outcome.recoveries:
        recovery_text = _format_recovery(recovery)
        gap_text = f", a client waited {recovery.gap_s:.2f} s" if recovery.gap_s is not None else ""
        prediction = f", {recovery.prediction}" if recovery.prediction else ""
        limit = f", limit {recovery.limit_s:g} s" if recovery.limit_s is not None else ""
        yield f"  {recovery.name} on {recovery.node or 'nowhere'}: {recovery_text}{gap_text}{prediction}{limit}"
    for breach in outcome.breaches:
        yield f"  !! {breach.code}: {breach.said}"
    if not outcome.breaches:
        yield f"  every invariant held ({outcome.looks} observations, at most {outcome.longest_pause_s:.2f} s apart)"
    comparison = drill_statistics.describe_comparison(outcome, before)
    if comparison:
        yield f"  {comparison}"
    yield f"  report: {drill_store.file_path(outcome.id, 'html')}"
