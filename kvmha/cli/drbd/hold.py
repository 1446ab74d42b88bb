"""kvmha drbd promote --hold and --release: the steps by which a command of another node holds a disk here."""

from __future__ import annotations

import argparse
import functools

from kvmha.actions.pools import held_disks
from kvmha.host import Host
from kvmha.host.interruption import Interruptible
from kvmha.resources.drbd.held_role import HeldRole


def run_hold(args: argparse.Namespace, host: Host) -> int:
    """Hold a resource for the time of a lease."""
    with Interruptible():
        held_disks.serve_lease(host, args.resource, functools.partial(print, flush=True))
    return 0


def run_release(args: argparse.Namespace, host: Host) -> int:
    """Demote a resource that nothing uses any more."""
    HeldRole(host, args.resource).release()
    return 0
