"""kvmha replay: make a recorded decision again from its inputs, with the installed version."""

from __future__ import annotations

import argparse
import json

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.journal import decisions
from kvmha.record import plain
from kvmha.remedy import about
from kvmha.store import decision_reader

DIFFERENT = 1


def show(args: argparse.Namespace, host: Host) -> int:
    """Print whether the answer is the same, and where it differs."""
    entry = decision_reader.read_entry(host, args.id)
    try:
        comparison = decisions.repeat_decision(entry)
    except decisions.UnreadableDecision as error:
        raise UserError(about(entry.id, f"cannot replay a decision of kvmha {entry.version}: {error}")) from None
    if args.json:
        values = {"id": entry.id, "version": entry.version, "was": entry.answer, **plain(comparison)}
        print(json.dumps(values, indent=2))
        return 0 if comparison.is_same else DIFFERENT
    print(f"{entry.subject}: {entry.said}")
    if comparison.is_same:
        print("same answer")
        return 0
    print(f"the answer differs from that of kvmha {entry.version}:")
    for difference in comparison.differences:
        print(f"    {difference}")
    return DIFFERENT
