"""The lines of the status for the comparisons of DRBD's replicas: what is in doubt, or else how old they are."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.actions.pools import replica_doubts
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.pool_resources import list_resources
from kvmha.policy.drbd import replica_comparison
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.policy.values.formats import format_count, format_duration, format_kib
from kvmha.problem import BAD, REDUCED, WELL, Problem
from kvmha.remedy import Advice, advise, remedies_of, with_condition
from kvmha.tools.pacemaker.cib import Cib, comparisons, pool_disks

POINT = "compared"

WHEN_CONNECTED = "when all replicas are connected:"


def make_points(live: Cib, now: float) -> list[Problem]:
    """Return them; none before the first comparison is made or overdue. Raises UserError as ``pool_disks.read``."""
    last = comparisons.read(live)
    problems = list(_list_problems(live, last, now))
    ages_s = [now - each.at for each in last.values() if each.at]
    if problems or not ages_s:
        return problems
    summary = f"{format_count(len(ages_s), 'disk')}, the longest ago {format_duration(max(ages_s))}"
    notes = (
        f"{name} differs by {format_kib(each.differs_kib)}, as pages do that a guest changes in flight"
        for name, each in last.items()
        if each.differs_kib
    )
    return [Problem(code=POINT, level=WELL, said="; ".join((summary, *notes)), summary=summary)]


def postpone(point: Problem) -> Problem:
    """Say that the commands of a point have to wait: without its peer, no replica is compared or mended."""
    if postponed := remedies_of(with_condition(WHEN_CONNECTED, point.said)):
        return point.replace(said=Advice(f"{point.said}; first all replicas have to be connected", postponed))
    return point.replace(remedy=with_condition(WHEN_CONNECTED, point.remedy)) if point.remedy else point


def _list_problems(live: Cib, last: dict[str, ReplicaComparison], now: float) -> Iterator[Problem]:
    ties = primary_role.list_ties(live)
    disks = pool_disks.read(live)
    doubts = replica_doubts.find(live)
    for name in sorted({*last, *(each.name for each in list_resources(disks.values()))}):
        guests = tuple(guest for guest, own in ties.items() if name in own)
        remedy = advise(f"kvmha drbd verify {name}")
        own = last.get(name)
        since = own.at if own is not None else disks[name].made_at * disks[name].is_made_whole
        if name in doubts:
            yield Problem(code=POINT, level=BAD if own else REDUCED, said=doubts[name], guests=guests)
        elif own is not None and own.trouble:
            text = f"{name}: its last comparison has failed: {own.trouble}"
            yield Problem(code=POINT, level=REDUCED, said=text, remedy=remedy, guests=guests)
        elif since and now - since > replica_comparison.OVERDUE_S:
            text = f"{name}: its replicas were not compared for {format_duration(now - since)}"
            yield Problem(code=POINT, level=REDUCED, said=text, remedy=remedy, guests=guests)
