"""kvmha backup prove: start a guest from its last backup, to see whether that works."""

from __future__ import annotations

import argparse

from kvmha.actions.sandbox.copy_lines import format_proof
from kvmha.cli.output import start_report
from kvmha.errors import UserError
from kvmha.features.backup.proof import prove_guest
from kvmha.host import Host
from kvmha.record import plain
from kvmha.tools.network import service_probe

FAILED = 1


def prove(args: argparse.Namespace, host: Host) -> int:
    """Start the guest, and print what came of it."""
    try:
        if args.service is not None:
            service_probe.parse(args.service)
    except ValueError:
        expected = "tcp://HOST:PORT or http://HOST:PORT/PATH"
        raise UserError(f"--service: invalid service: {args.service} (expected {expected})") from None
    report = start_report(args)
    proof = prove_guest(host, args.guest, args.service or "", is_dry_run=args.dry_run)
    would_start = args.dry_run and not proof.has_failed
    if not args.json:
        line = f"{args.guest}: would be started from backup {proof.id}"
        report.step(line if would_start else format_proof(args.guest, proof))
    report.finish(**plain(proof))
    return 0 if proof.has_passed or would_start else FAILED
