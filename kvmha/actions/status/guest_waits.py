"""The waits of guests for those in their field ``after``: the ones under way, and those after the loss of a node."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from typing import Literal

from kvmha.host import CommandError, Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.guests.guest_state import WAIT_LIMIT_S
from kvmha.policy.guests.run_state import PAUSED, RUNNING, WAITING, LibvirtAnswers, RunState
from kvmha.policy.guests.start_order import start_waves
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.protection.records import StartWait
from kvmha.store.attributes import START_WAIT
from kvmha.tools.pacemaker import attrd_updater

TIMEOUT_S = 5.0


def with_predicted_waits(
    status: ProtectionStatus, snapshot: ClusterSnapshot, after: Mapping[str, Sequence[str]]
) -> ProtectionStatus:
    """Return a status in which a guest's boot begins when those of its ``after`` answer that are lost with it."""
    guests = {guest.name: guest for guest in status.guests}
    boots = {guest.name: guest.boot_s or 0.0 for guest in snapshot.guests}
    for guest in (guests[name] for wave in start_waves(after) for name in wave if name in guests):
        lost = [guests[name] for name in after[guest.name] if name in guests and guests[name].nodes == guest.nodes]
        if guest.usual_s is None or not lost:
            continue
        answers_s = max(float("inf") if other.usual_s is None else other.usual_s for other in lost)
        wait_s = min(max(answers_s - (guest.usual_s - boots[guest.name]), 0.0), WAIT_LIMIT_S)
        wait = f"it waits {wait_s:.0f} s for {', '.join(other.name for other in lost)}"
        if unknown := [other.name for other in lost if other.usual_s is not None and not boots[other.name]]:
            wait += f", or longer: no boot_time of {', '.join(unknown)}"
        usual_s = round(guest.usual_s + wait_s, 1)
        is_within = None if guest.limit_s is None else usual_s <= guest.limit_s
        guests[guest.name] = guest.replace(
            usual_s=usual_s, is_within=is_within, said=f"{guest.said}; {wait}", wait=wait
        )
    return status.replace(guests=tuple(guests.values()))


def with_current_waits(
    host: Host, status: ProtectionStatus, after: Mapping[str, Sequence[str]], answers: LibvirtAnswers
) -> ProtectionStatus:
    """Return a status in which a guest that waits now has that as its state."""
    guests = []
    for guest in status.guests:
        is_asked = guest.state == "running" and after.get(guest.name)
        wait = query_wait(host, guest.name, guest.nodes[0], guest.run_state, answers) if is_asked else None
        if wait:
            state = wait.describe("waits")
            guests.append(guest.replace(state=state, run_state=WAITING, remark=f"it {state}", current_wait=wait))
        else:
            guests.append(guest)
    return status.replace(guests=tuple(guests))


def query_wait(
    host: Host, guest: str, node: str, run_state: RunState | Literal[""], answers: LibvirtAnswers
) -> StartWait | None:
    """Return for whom a guest with the field ``after`` waits; nothing is asked if libvirt has it running."""
    if run_state in (PAUSED, WAITING) or (run_state == RUNNING and node not in answers.answered):
        with contextlib.suppress(CommandError, ValueError):
            began_at, names = attrd_updater.query(host, START_WAIT.of(guest).place, node, timeout=TIMEOUT_S).split()
            waited_s = max(host.wall_clock() - float(began_at), 0.0)
            # The value stays if the guest is resumed by hand just when its watcher has died.
            if waited_s < WAIT_LIMIT_S:
                return StartWait(guests=tuple(names.split(",")), waited_s=round(waited_s, 1))
    return None
