"""kvmha backup prove: start a guest from its last backup, to see whether that works."""

from __future__ import annotations

import json

from kvmha.backup.proof import prove_guest
from kvmha.errors import UserError
from kvmha.interruption import Interruptible
from kvmha.policy.backup_records import ANSWERS
from kvmha.record import plain
from kvmha.tools import service_probe

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host
    from kvmha.policy.backup_records import ProofRecord

FAILED = 1


def prove(args: argparse.Namespace, host: Host) -> int:
    """Start the guest, and print what came of it."""
    try:
        if args.service is not None:
            service_probe.parse(args.service)
    except ValueError:
        expected = "tcp://HOST:PORT or http://HOST:PORT/PATH"
        raise UserError(f"--service: invalid service: {args.service} (expected {expected})") from None
    with Interruptible():
        proof = prove_guest(host, args.guest, args.service or "")
    print(json.dumps(plain(proof), indent=2) if args.json else format_proof(args.guest, proof))
    return 0 if proof.has_passed else FAILED


def format_proof(guest: str, proof: ProofRecord) -> str:
    """Return the line about a start from a backup."""
    if proof.has_failed:
        return f"{guest}: did not start from backup {proof.id}: {proof.said}"
    if not proof.has_passed:
        return f"{guest}: not known whether it started from backup {proof.id}: {proof.said}"
    note = f" ({proof.said})" if proof.said else ""
    if proof.state == ANSWERS:
        who = f"its service {proof.service}" if proof.service else "its guest agent"
        return f"{guest}: started from backup {proof.id}, {who} answered after {proof.seconds:.0f} s{note}"
    return f"{guest}: booted from backup {proof.id}: it reads and writes its disks after {proof.seconds:.0f} s{note}"
