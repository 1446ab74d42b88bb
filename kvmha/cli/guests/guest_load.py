"""kvmha guest load: how busy a guest is."""

from __future__ import annotations

import argparse
import json

from kvmha.features.guests import load
from kvmha.host import Host
from kvmha.policy.guests.guest_load import GuestLoad
from kvmha.policy.values.formats import format_bytes
from kvmha.record import plain


def run(args: argparse.Namespace, host: Host) -> int:
    """Print a line for the guest, or for each that runs; once, or every few seconds."""
    of_one = ([(args.guest, node, sample)] for node, sample in load.watch_load(host, args.guest))
    rounds = load.watch_all(host) if args.guest is None else of_one
    for samples in rounds:
        for name, node, sample in samples:
            values = {"guest": name, "node": node, "at": host.wall_clock(), **plain(sample)}
            print(json.dumps(values) if args.json else f"{name} on {node}: {_format_load(sample)}", flush=True)
        if not args.watch:
            break
    return 0


def _format_load(sample: GuestLoad) -> str:
    amounts = {
        "of the node's memory": sample.resident_bytes,
        "read": sample.read_bytes_s,
        "written": sample.written_bytes_s,
        "received": sample.received_bytes_s,
        "sent": sample.sent_bytes_s,
    }
    parts = [] if sample.cpu_percent is None else [f"{sample.cpu_percent:.0f} % of its processors"]
    for what, amount in amounts.items():
        if amount is not None:
            parts.append(f"{format_bytes(round(amount))}{'' if what.endswith('memory') else '/s'} {what}")
    return ", ".join(parts) or "libvirt reports no figures at the moment"
