"""All outages of the cluster's guests in a period, from any node: lost nodes, failed guests and drills."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from kvmha.cluster.downtime import outage_history
from kvmha.cluster.downtime.drill_records import Recovery
from kvmha.host import Host
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.recovery.outage_end import NOT_YET, START, UNSEEN, OutageEnd, format_length
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from kvmha.record import Record
from kvmha.store.files import INCIDENTS, SPARE_INCIDENTS

SAME_S = 5.0
"""By so much a journal and a report may differ about one outage."""


class Outage(Record):
    """A time in which a guest was away."""

    guest: str
    began_at: float
    """Seconds since the epoch, on the clock of the node that asks."""
    seconds: float
    ended_by: OutageEnd
    cause: str
    drill: str = ""

    @property
    def is_over(self) -> bool:
        """Whether it no longer grows."""
        return self.ended_by != NOT_YET

    @property
    def length(self) -> str:
        """Its length in words."""
        return format_length(self.seconds, self.ended_by)

    @property
    def ended_at(self) -> float:
        """Until when the guest is known to have been away."""
        return self.began_at + self.seconds


class ReportedOutages(Record):
    """The part of an incident's report that tells who was away."""

    at: float
    until: float
    node: str
    title: str
    drill: str = ""
    recoveries: tuple[Recovery, ...] = ()


def gather_outages(
    host: Host, snapshot: ClusterSnapshot, *, since: float, until: float
) -> tuple[tuple[Outage, ...], dict[str, str]]:
    """Return the whole outages that overlap a period, the oldest first, and why some nodes did not answer.

    The nodes' journals and drills know the failovers best. The reports of incidents, which every node has, add guests
    that failed by themselves, and what an absent node has measured.
    """
    by_node, silent = outage_history.gather_by_node(host, snapshot)
    detection_s = action_times.time_to_detect_loss(snapshot).usual_s
    measured = [_from_measurement(each, detection_s) for each in outage_history.merge_outages(by_node.values())]
    reported = _read_reported(host, {node: known.ahead_s for node, known in by_node.items()})
    guests = {guest.name for guest in snapshot.guests}
    outages = add_reported(measured, (outage for outage in reported if outage.guest in guests))
    return tuple(outage for outage in outages if outage.began_at <= until and outage.ended_at >= since), silent


def _from_measurement(measured: MeasuredRecovery, detection_s: float) -> Outage:
    is_real = measured.drill == outage_history.REAL_FAILURE
    return Outage(
        guest=measured.guest,
        # A real failure is dated by the loss of its node, which is noticed later.
        began_at=measured.at - (detection_s if is_real else 0.0),
        seconds=measured.seconds,
        ended_by=measured.ended_by,
        cause=f"{measured.lost_node or 'its node'} was fenced" if is_real else f"drill {measured.drill}",
        drill="" if is_real else measured.drill,
    )


def _read_reported(host: Host, ahead_s: Mapping[str, float]) -> Iterator[Outage]:
    """Yield the outages in this node's reports; ``ahead_s`` has by how much their writers' clocks are ahead."""
    files = [folder.entry(name) for folder in (INCIDENTS, SPARE_INCIDENTS) for name in folder.list_entries(host)]
    for report in filter(None, (file.read(host, ReportedOutages) for file in files)):
        for recovery in report.recoveries:
            began_at = report.at if recovery.began_at is None else recovery.began_at
            # A report does not tell whether a guest that it has as still away is so now.
            is_back = recovery.started is not None and recovery.ended_by != NOT_YET
            yield Outage(
                guest=recovery.name,
                began_at=began_at - ahead_s.get(report.node, 0.0),
                seconds=round(report.until - began_at, 1) if recovery.took is None else recovery.took,
                ended_by=(recovery.ended_by or START) if is_back else UNSEEN,
                cause=recovery.cause or report.title.partition("; ")[0],
                drill=report.drill,
            )


def add_reported(measured: Iterable[Outage], reported: Iterable[Outage]) -> list[Outage]:
    """Return each outage once, the oldest first. A report goes on with one whose end was not seen."""
    outages = list(measured)
    for new in sorted(reported, key=lambda outage: outage.began_at):
        same = next((known for known in outages if _is_overlapping(known, new)), None)
        if same is None:
            outages.append(new)
        elif same.ended_by == UNSEEN and new.ended_at > same.ended_at:
            seconds = round(new.ended_at - same.began_at, 1)
            outages[outages.index(same)] = same.replace(seconds=seconds, ended_by=new.ended_by)
    return sorted(outages, key=lambda outage: (outage.began_at, outage.guest))


def _is_overlapping(one: Outage, other: Outage) -> bool:
    return one.guest == other.guest and max(one.began_at, other.began_at) <= min(one.ended_at, other.ended_at) + SAME_S
