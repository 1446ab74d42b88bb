"""Find in journals when a guest that was started has answered. The agent writes those lines (boot_mark)."""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.policy.guests.service_check import ANSWERED_FILE, FAILING_FILE
from kvmha.policy.recovery.outage_end import GUEST_AGENT, NOT_YET, SERVICE, START, UNSEEN, OutageEnd
from kvmha.record import Record
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

RESTART_S = 300.0
"""From the request of a stop to the end of the next start, if they are one restart."""


class BootEnd(Record):
    """The end of the outage that a start was to end."""

    at: float
    """On the clock of the journal. Without an answer, until when the guest is known to have been away."""
    ended_by: OutageEnd
    is_awaited: bool = False
    """An answer may still come."""


def find_boot_end(start: ClusterEvent, entries: Iterable[ClusterEvent], *, now: float) -> BootEnd:
    """Return what has become of the agent's start of a guest; the wait goes on over restarts.

    The length of a boot is the agent's, by its node's steady clock: no other clock, and no step of one, changes it.
    Many guests have the channel of a guest agent, and nothing behind it: so only a silent service is an outage.
    """
    stopped_at = None
    for entry in (each for each in entries if each.subject == start.subject and each.at > start.at):
        if not start.awaited or entry.kind == cluster_log.NOT_ASKED:
            break
        if entry.kind == cluster_log.ANSWERED:
            return BootEnd(at=start.at + entry.boot_s, ended_by=SERVICE if entry.awaited == SERVICE else GUEST_AGENT)
        if entry.kind not in (cluster_log.STOP_ASKED, cluster_log.AGENT_STARTED):
            continue
        if start.awaited != SERVICE:
            break
        if entry.kind == cluster_log.STOP_ASKED:
            stopped_at = stopped_at or entry.at
        elif stopped_at is None or entry.at - stopped_at > RESTART_S:
            return BootEnd(at=stopped_at or start.at, ended_by=UNSEEN)
        else:
            start, stopped_at = entry, None
    else:
        if stopped_at is not None and now - stopped_at > RESTART_S:
            return BootEnd(at=stopped_at, ended_by=UNSEEN)
        ended_by: OutageEnd = NOT_YET if start.awaited == SERVICE else START
        return BootEnd(at=stopped_at or start.at, ended_by=ended_by, is_awaited=bool(start.awaited))
    return BootEnd(at=start.at, ended_by=START)


def is_service_silent(host: Host, instance: str) -> bool:
    """Tell whether the watcher or the monitor still waits for the first answer of a guest's service on this node."""
    mark = state_file.read(host, ANSWERED_FILE, instance)
    if mark.get("awaited") != SERVICE or host.process(int(mark["pid"])) is None:
        return False
    return host.now() < float(mark["until"]) or state_file.read(host, FAILING_FILE, instance).get("pid") == mark["pid"]
