"""What people are told of a copy: whether it has started, and how it is reached."""

from __future__ import annotations

from kvmha.actions.sandbox.copy_group import GuestCopy
from kvmha.policy.backups.backup_records import ANSWERS, ProofRecord
from kvmha.remedy import about, advise
from kvmha.tools.domain import parse_tree


def format_proof(guest: str, proof: ProofRecord, source: str = "") -> str:
    """Return the line about a start from a backup, or from another source."""
    source = source or f"backup {proof.id}"
    if proof.has_failed:
        return about(guest, f"did not start from {source}: {proof.said}")
    if not proof.has_passed:
        return f"{guest}: not known whether it started from {source}: {proof.said}"
    note = f" ({proof.said})" if proof.said else ""
    if proof.state == ANSWERS:
        who = f"its service {proof.service}" if proof.service else "its guest agent"
        return f"{guest}: started from {source}, {who} answered after {proof.seconds:.0f} s{note}"
    return f"{guest}: booted from {source}: it reads and writes its disks after {proof.seconds:.0f} s{note}"


def format_consoles(copy: GuestCopy) -> str:
    """Return the line on how a copy is reached."""
    command = advise(("kvmha", "guest", "console", copy.identity.name))
    has_screen = parse_tree(copy.xml).find("devices/graphics") is not None
    screen = "; its screen: " + command + " --vnc" if has_screen else ""
    return f"{copy.guest}: console on this node: " + command + screen
