"""What a node answers to the runner of a drill on another node."""

from __future__ import annotations

import json
from collections.abc import Sequence

from kvmha.actions.command_frame import claims
from kvmha.cluster.downtime import drill_store
from kvmha.errors import UserError
from kvmha.features.drill import faults
from kvmha.host import Host
from kvmha.nodes import lock
from kvmha.policy.claims import READ
from kvmha.store.decoding import from_plain


def describe_readiness(host: Host) -> dict[str, object]:
    """Return what this node's libvirt and commands are busy with, and the drill or update that is run from here."""
    from kvmha.features.drill import node_observer

    operations = node_observer.read_operations(host)
    # What only reads may be ended, and a timer's snapshot of a second is not to stop an update.
    held = (claim for claim in claims.read_own(host) if claim.kind != READ)
    operations |= {guest: claim.verb for claim in held for guest in claim.guests}
    running = (drill_store.find_runner(host)[1] or "a drill") if lock.is_held(host) else ""
    return {"operations": operations, "drill": running}


def parse_fault(text: str) -> faults.Fault:
    """Return the fault that a runner has sent. Raises UserError."""
    try:
        return from_plain(faults.Fault, json.loads(text))
    except ValueError as error:
        raise UserError(f"fault: not valid: {error}") from None


def make_load(host: Host, memory_mib: int, addresses: Sequence[str]) -> None:
    """Hold memory, or send packets to other nodes, until this process is ended."""
    from kvmha.features.drill.faults import load

    if memory_mib:
        load.allocate_memory(host, memory_mib)
    load.send_packets(host, addresses)
