"""Add the guests' boots to the report of an incident: an outage lasts until the service answers."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.cluster.downtime import boot_ends
from kvmha.cluster.downtime.drill_records import Recovery
from kvmha.features.incidents import analysis
from kvmha.features.incidents.store import Incident, IncidentMoment
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery import recovery_objectives
from kvmha.policy.recovery.outage_end import ANSWERS, NOT_YET, START
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent


def with_boots(incident: Incident, entries: Sequence[ClusterEvent], snapshot: ClusterSnapshot, now: float) -> Incident:
    """Return a new report with what the journals tell of its guests' boots, and with their predicted ones."""
    boots = {guest.name: guest.boot_s for guest in snapshot.guests}
    recoveries = []
    for recovery in incident.recoveries:
        start = _find_start(recovery, entries)
        boot_s = boots.get(recovery.name)
        if start is None or not start.awaited:
            recoveries.append(recovery)
        elif boot_s and recovery.expected_s is not None:
            recoveries.append(recovery.replace(is_awaited=True, expected_s=round(recovery.expected_s + boot_s, 1)))
        else:
            recoveries.append(recovery.replace(is_awaited=True, is_without_boot=True))
    return with_answers(incident.replace(recoveries=tuple(recoveries)), entries, now)


def with_answers(incident: Incident, entries: Sequence[ClusterEvent], now: float) -> Incident:
    """Return a report with the answers that it has waited for. All times are on the clock of its writer."""
    if not is_waiting(incident):
        return incident
    recoveries = tuple(_follow_boot(each, entries, now) if each.is_awaited else each for each in incident.recoveries)
    moments = list(incident.moments)
    savings = list(incident.savings)
    for old, new in zip(incident.recoveries, recoveries):
        if old.is_awaited and new.ended_by in ANSWERS:
            took = new.took or 0.0
            message = f"{new.name}: its {new.ended_by} answers"
            moments.append(IncidentMoment(at=(new.began_at or 0.0) + took, message=message))
            boot_savings = recovery_objectives.find_boot_savings(None, took - (new.started or 0.0))
            savings += [f"{new.name}: {saving}" for saving in boot_savings]
    return incident.replace(
        title=analysis.with_outages(incident.title, recoveries),
        recoveries=recoveries,
        moments=tuple(sorted(moments, key=lambda moment: moment.at)),
        savings=tuple(savings),
    )


def is_waiting(incident: Incident) -> bool:
    """Tell whether a guest of a report may still answer."""
    return any(recovery.is_awaited for recovery in incident.recoveries)


def is_news(old: Incident, new: Incident) -> bool:
    """Tell whether people are told again: when the first limit is passed, and when the last service answers."""

    def summarize(incident: Incident) -> tuple[bool, bool]:
        recoveries = incident.recoveries
        return any(each.is_late for each in recoveries), any(each.ended_by == NOT_YET for each in recoveries)

    return summarize(old) != summarize(new)


def _follow_boot(recovery: Recovery, entries: Sequence[ClusterEvent], now: float) -> Recovery:
    start = _find_start(recovery, entries)
    if start is None or recovery.began_at is None:
        # Its node's journal cannot be read now.
        return recovery
    end = boot_ends.find_boot_end(start, entries, now=now)
    seconds = round((now if end.ended_by == NOT_YET else end.at) - recovery.began_at, 1)
    answers = None if end.ended_by == START else seconds
    return recovery.replace(answers=answers, ended_by=end.ended_by, is_awaited=end.is_awaited)


def _find_start(recovery: Recovery, entries: Sequence[ClusterEvent]) -> ClusterEvent | None:
    """Return the agent's line of the start with which a guest ran again."""
    if recovery.began_at is None or recovery.started is None:
        return None
    since = recovery.began_at + recovery.started - analysis.SAME_S
    starts = (each for each in entries if each.kind == cluster_log.AGENT_STARTED and each.subject == recovery.name)
    return next((start for start in starts if 0 <= start.at - since <= 2 * analysis.SAME_S), None)
