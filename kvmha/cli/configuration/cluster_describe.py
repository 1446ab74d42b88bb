"""kvmha cluster describe: write a first cluster.yaml from the running cluster."""

from __future__ import annotations

import argparse
import sys

from kvmha.cli.output import start_report
from kvmha.features.apply.describe_cluster import describe_cluster, write_description
from kvmha.host import Host
from kvmha.policy.values.formats import format_count
from kvmha.remedy import advise, with_remedy

NEEDS_CORRECTIONS = 1


def describe(args: argparse.Namespace, host: Host) -> int:
    """Write or print the description, and say what applying it would do. Raises UserError."""
    report = start_report(args)
    path = args.description
    described = describe_cluster(host)
    lines = []
    if path:
        write_description(host, path, described, is_dry_run=args.dry_run)
        lines.append(f"{'would write' if args.dry_run else 'wrote'} {path}, with its passwords; only you can read it")
        lines += ["not described, and kept: " + line for line in described.not_described]
    elif not args.json:
        print(described.shown_text, end="")
    lines += [f"to correct: {error}" for error in described.errors]
    if not described.errors:
        added = f"adds kvmha's settings to {format_count(len(described.additions), 'item')}"
        lines.append(
            with_remedy(
                f"applying it restarts nothing, and {added if described.additions else 'changes nothing'}",
                advise(("kvmha", "cluster", "diff", path or "FILE"), blanks=() if path else ["FILE"]),
            )
        )
    for line in lines:
        print(line, file=sys.stdout if path and not args.json else sys.stderr)
    if path or args.json:
        report.finish(
            file=path,
            text=described.shown_text,
            not_described=described.not_described,
            additions=described.additions,
            errors=described.errors,
        )
    return NEEDS_CORRECTIONS if described.errors else 0
