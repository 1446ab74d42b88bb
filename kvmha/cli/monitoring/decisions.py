"""kvmha decisions: show what was decided on this node, when and why."""

from __future__ import annotations

import argparse
import json
from typing import Any

from kvmha.errors import UserError
from kvmha.host import Host, dates
from kvmha.policy.journal.decisions import Decision
from kvmha.record import plain
from kvmha.store import decision_reader


def show(args: argparse.Namespace, host: Host) -> int:
    """Print one decision, or the list."""
    if args.id:
        entry = decision_reader.read_entry(host, args.id)
        if args.json:
            print(json.dumps(plain(entry), indent=2))
        else:
            _print_entry(entry)
        return 0
    if args.limit < 1:
        raise UserError(f"--limit: invalid number: {args.limit} (expected 1 or more)")
    chosen: list[Decision] = []
    for entry in decision_reader.read_entries(host):
        if len(chosen) >= args.limit:
            break
        if not args.guest or args.guest in entry.guests:
            chosen.append(entry)
    if args.json:
        print(json.dumps([_summary_as_json(entry) for entry in chosen], indent=2))
        return 0
    for entry in chosen:
        overridden = " (overridden)" if entry.overridden else ""
        print(f"{entry.id}  {entry.subject}{overridden}: {entry.said}")
    if not chosen:
        suffix = f" about {args.guest}" if args.guest else ""
        print(f"no decision{suffix} is recorded on this node")
    return 0


def _summary_as_json(entry: Decision) -> dict[str, Any]:
    return {name: plain(getattr(entry, name)) for name in entry._fields if name not in ("inputs", "answer")}


def _print_entry(entry: Decision) -> None:
    print(f"{entry.subject}: {entry.said}")
    when = dates.format_utc(entry.at)
    print(f"when        {when} UTC, on {entry.node or 'an unknown node'}, by kvmha {entry.version}")
    if entry.overridden:
        print("overridden  by an administrator")
    print(f"rules       {', '.join(entry.rules)}")
    for alternative in entry.alternatives:
        print(f"alternative {_format_value(alternative)}")
    for name, value in entry.inputs.items():
        print(f"input       {name}: {_format_value(value)}")
    print(f"again       kvmha replay {entry.id}")


def _format_value(value: Any) -> str:
    """Return a value in one line, without its empty fields."""
    if isinstance(value, dict):
        fields = value.get("fields")
        inner = fields if isinstance(fields, dict) else value
        return ", ".join(
            f"{name} {_format_value(item)}" for name, item in inner.items() if item not in (None, "", [], {})
        )
    if isinstance(value, list):
        return f"[{'; '.join(_format_value(item) for item in value)}]"
    return str(value)
