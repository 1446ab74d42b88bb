"""kvmha whatif: predict what a failure or a change does, by Pacemaker's own scheduler."""

from __future__ import annotations

import argparse
import json

from kvmha.cli import cluster_options, output
from kvmha.cluster.whatif import prediction, report, timeline_svg
from kvmha.host import Host
from kvmha.policy.recovery.whatif_answer import Answer
from kvmha.record import plain

NOT_ALL_BACK = 1
"""The exit code if the plan would not work in reality, or a guest would not be recovered."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the prediction."""
    answer = prediction.predict(host, cluster_options.chosen_files(args), args.events)
    if args.svg:
        timeline_svg.write(host, args.svg, answer)
    if args.json:
        print(json.dumps({**plain(answer), "alarming": answer.is_alarming}, indent=2))
    else:
        _print_answer(answer)
    return NOT_ALL_BACK if answer.is_alarming else 0


def _print_answer(answer: Answer) -> None:
    for number, phase in enumerate(answer.phases):
        output.print_wrapped(report.format_head(phase, is_first=number == 0))
        if phase.moments:
            output.print_table(report.TIMELINE_COLUMNS, map(report.timeline_row, phase.moments))
        print()
        output.print_wrapped(report.format_fates(phase))
    output.print_wrapped(report.format_end(answer))
