"""Count the fencings of a node that fails again after each boot. Each of them holds the other nodes' guests still.

Every member counts what it hears, on its monotonic clock and until its own boot: no time of day has a say, and a node
that has just booted keeps nobody off. Drills and the fencings that a person orders are not counted.
"""

from __future__ import annotations

import contextlib
import os

from kvmha.host import Host
from kvmha.policy.values.units import HOUR_S
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.store.files import DRILL_OBSERVER, FENCINGS
from kvmha.tools.pacemaker.crm_mon import CLUSTER_CLIENTS
from kvmha.tools.pacemaker.stonith_admin import DRBD_TAG

LIMIT = 3
"""After so many fencings within an hour a node stays off."""

SAME_LOSS_S = 120.0
"""One loss may be reported for several requests. Within so many seconds, only a power-on parts two fencings."""


class Fencings(Record):
    """What this node has heard of another one."""

    times: tuple[float, ...] = ()
    """Of ``Host.now``: the last fencing, and those in the hour before it."""
    is_last: bool = False
    """Nothing was heard after that fencing."""

    @property
    def is_loop(self) -> bool:
        """Whether the node is off after one fencing too many. That does not end with the hour."""
        return self.is_last and len(self.times) >= LIMIT

    def list_recent(self, now: float) -> tuple[float, ...]:
        """Return those of the last hour."""
        return tuple(at for at in self.times if now - at < HOUR_S)


def read(host: Host, node: str) -> Fencings:
    """Return what is known; nothing if that cannot be read."""
    try:
        state, *times = FENCINGS.entry(node).read_text(host).split()
        return Fencings(times=tuple(map(float, times)), is_last=state == "fenced")
    except ValueError:
        return Fencings()


def count_event(host: Host, node: str, description: str) -> Fencings:
    """Take note of ``Operation reboot of n3 by n1 for pacemaker-controld.99@n1: OK``, and return the new count."""
    before = read(host, node)
    now = host.now()
    is_by_cluster = not {*CLUSTER_CLIENTS, DRBD_TAG}.isdisjoint(description.partition(" for ")[2].split("."))
    if not (description.startswith("Operation reboot ") and is_by_cluster) or _is_drill(host):
        after = before.replace(is_last=False)
    elif before.is_last and now - max(before.times, default=0.0) < SAME_LOSS_S:
        after = before
    else:
        after = Fencings(times=(*before.list_recent(now), now), is_last=True)
    if after != before:
        words = ("fenced" if after.is_last else "switched", *(f"{at:.1f}" for at in after.times))
        with contextlib.suppress(OSError):
            FENCINGS.entry(node).write_text(host, " ".join(words) + "\n")
    return after


def note_drill(host: Host) -> None:
    """Have no fencing counted on this node while this process, a drill's observer, lives."""
    with contextlib.suppress(OSError):
        DRILL_OBSERVER.write_text(host, str(os.getpid()))


def _is_drill(host: Host) -> bool:
    try:
        return "at-node" in host.cmdline(int(DRILL_OBSERVER.read_text(host)))
    except (OSError, ValueError):
        return False


def describe(node: str, fencings: Fencings) -> tuple[str, str]:
    """Return why a node stays off, and the remedy."""
    problem = f"fenced {len(fencings.times)} times within an hour, so it stays off unless guests need its data or vote"
    return about(node, problem), advise("kvmha cluster start", "switches it on", condition=f"when {node} is repaired:")


def is_needed(host: Host) -> bool:
    """Tell whether guests wait for a node that is off: the others have no quorum, or no current replica of a disk.

    Raises CommandError, UserError.
    """
    from kvmha.cluster.state.cluster_source import gather_live_snapshot

    snapshot = gather_live_snapshot(host)
    online = {node.name for node in snapshot.members if node.is_online}
    current = {each.disk for each in snapshot.replicas if each.node in online and each.is_up_to_date}
    return not snapshot.is_quorate or any(each.disk not in current for each in snapshot.replicas)
