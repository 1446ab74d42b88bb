"""The report of a period for people: as text for a terminal and a mail, and as a page for a browser."""

from __future__ import annotations

import textwrap
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from kvmha.cluster.downtime.drill_records import PASSED
from kvmha.cluster.downtime.outage_list import Outage
from kvmha.cluster.html.rendering import render
from kvmha.features.report.period_report import GuestAvailability, GuestBackups, PeriodReport
from kvmha.host import dates
from kvmha.policy.recovery.outage_end import LENGTHS
from kvmha.policy.values.formats import format_count, format_duration, format_first, format_list, format_seconds
from kvmha.record import Record

Row = tuple[str, ...]

FEW = 10
"""So many rows are shown although they tell of nothing wrong."""

MOST_OUTAGES = 50
"""Rows of outages; the page folds the earlier ones away."""

TOGETHER_S = 60.0
"""Outages with one cause that begin so close together are one row."""

WIDTH = 100

MEANING = "Planned stops and times without records count neither way."

WELL_COMPARED = ("equal", "nearly equal", "not compared")
"""A new disk is not compared for a month."""


class Section(Record):
    """A part of the report."""

    title: str
    summary: str = ""
    head: Row = ()
    numbers: int = 0
    """So many of the last columns are figures."""
    rows: tuple[Row, ...] = ()
    others: tuple[Row, ...] = ()
    """The rows that the text leaves out, and the page folds away."""
    about_others: str = ""


def summarize(report: PeriodReport) -> str:
    """Return the report in one line."""
    outages = [outage for guest in report.guests for outage in guest.outages]
    incomplete = [guest for guest in report.guests if guest.unknown_s]
    backups = report.backups or ()
    counts = (
        (sum(guest.is_away for guest in report.guests), "guest", "away now"),
        (len(_list_late(report)), "outage", "over the limit"),
        (len(incomplete), "guest", "with gaps in the records"),
        (sum(each.verdict != "current" for each in backups), "guest", "without a good backup"),
        (sum(each.failed for each in backups), "backup", "failed"),
        (sum(each.verdict not in WELL_COMPARED for each in report.comparisons), "disk", "in doubt"),
        (sum(drill.result != PASSED for drill in report.drills), "drill", "not passed"),
    )
    first = "no outage is recorded" if incomplete or report.unreached else "no outage"
    if outages:
        away = format_count(len({outage.guest for outage in outages}), "guest")
        first = f"{away} had {format_count(len(outages), 'outage')}"
    silent = [f"no records from {format_list(report.unreached)}"] if report.unreached else []
    return "; ".join(
        (first, *(f"{format_count(number, noun)} {what}" for number, noun, what in counts if number), *silent)
    )


def _list_late(report: PeriodReport) -> list[Outage]:
    return [each for guest in report.guests for each in guest.outages if guest.limit_s and each.seconds > guest.limit_s]


def _describe_period(report: PeriodReport) -> str:
    cluster = f"Cluster {report.cluster}, " if report.cluster else ""
    until = dates.format_local(report.until, f"{dates.MINUTE} %Z")
    return f"{cluster}{_format_time(report.since)} to {until}. Written by {report.node} at {_format_time(report.at)}."


def _list_gaps(report: PeriodReport) -> Iterator[str]:
    for node, reason in report.unreached.items():
        yield f"{node} gives no records, so what ran there, its backups and its drills may be missing: {reason}"
    for node, at in report.journals_since.items():
        yield f"The journal of {node} begins at {_format_time(at)}."
    for node, at in report.tasks_since.items():
        yield f"The tasks of {node} begin at {_format_time(at)}: earlier backups and comparisons are not counted."


def _format_time(at: float | None) -> str:
    return "never" if at is None else dates.format_local(at, dates.MINUTE)


def _format_span(seconds: float) -> str:
    return format_seconds(seconds) if seconds < 600 else format_duration(seconds)


def _format_length(outage: Outage) -> str:
    return LENGTHS.get(outage.ended_by, "{}").format(_format_span(outage.seconds)) if outage.seconds else "unknown"


def _format_availability(guest: GuestAvailability) -> str:
    if guest.recorded_availability is None:
        return "unknown" if guest.unknown_s else "stopped"
    share = f"{guest.recorded_availability:g} %"
    return f"{share} of {format_duration(guest.running_s + guest.outage_s)}" if guest.unknown_s else share


def _split(title: str, summary: str, head: Row, rows: Sequence[tuple[bool, Row]], about_others: str) -> Section:
    """Return a section of rows, each with whether it needs a look; many others are left out."""
    usual = tuple(row for is_notable, row in rows if not is_notable)
    is_long = len(usual) > FEW
    shown = (*(row for is_notable, row in rows if is_notable), *(() if is_long else usual))
    others = usual if is_long else ()
    return Section(
        title=title, summary=summary, head=head, rows=shown, others=others, about_others=about_others.format(len(usual))
    )


def _make_availability(report: PeriodReport) -> Section:
    def make_row(guest: GuestAvailability) -> Row:
        times = (_format_span(each) if each else "-" for each in (guest.outage_s, guest.planned_s, guest.unknown_s))
        return guest.name, _format_availability(guest), str(len(guest.outages) or "-"), *times

    away = format_first((guest.name for guest in report.guests if guest.is_away), FEW)
    guests = sorted(report.guests, key=lambda guest: (not guest.outages, -guest.outage_s, -guest.unknown_s))
    return _split(
        "Availability",
        f"{MEANING} Away now: {away}." if away else MEANING if guests else "The cluster has no guests.",
        ("guest", "available", "outages", "away", "planned stops", "no records"),
        [(guest.availability != 100 or bool(guest.planned_s), make_row(guest)) for guest in guests],
        "{} guests ran all the time",
    ).replace(numbers=5)


def _group_outages(outages: Iterable[Outage]) -> list[list[Outage]]:
    by_cause: dict[str, list[list[Outage]]] = defaultdict(list)
    for outage in sorted(outages, key=lambda outage: outage.began_at):
        groups = by_cause[outage.cause]
        if not groups or outage.began_at - groups[-1][0].began_at > TOGETHER_S or groups[-1][0].guest == outage.guest:
            groups.append([])
        groups[-1].append(outage)
    return sorted((group for groups in by_cause.values() for group in groups), key=lambda group: -group[0].began_at)


def _make_outages(report: PeriodReport) -> Section:
    late = set(_list_late(report))

    def make_row(group: Sequence[Outage]) -> Row:
        by_length = sorted(group, key=lambda outage: -outage.seconds)
        over = format_first((outage.guest for outage in by_length if outage in late), 2)
        cause = (
            group[0].cause if group[0].cause.startswith("drill") or not group[0].drill else f"drill: {group[0].cause}"
        )
        return (
            dates.format_local(group[0].began_at),
            format_first((outage.guest for outage in by_length), 2),
            _format_length(by_length[0]),
            f"{cause}; over the limit: {over}" if over else cause,
        )

    rows = tuple(map(make_row, _group_outages(outage for guest in report.guests for outage in guest.outages)))
    return Section(
        title="Outages",
        summary="" if rows else "None is recorded.",
        head=("began", "guests", "longest", "cause"),
        rows=rows[:MOST_OUTAGES],
        others=rows[MOST_OUTAGES:],
        about_others=format_count(len(rows) - MOST_OUTAGES, "earlier outage"),
    )


def _make_backups(report: PeriodReport) -> Section:
    if report.backups is None:
        return Section(title="Backups", summary="None are set up.")

    def make_row(own: GuestBackups) -> Row:
        state = f"{own.verdict}; {own.failure}" if own.failure else own.verdict
        return own.guest, str(own.made), str(own.failed or "-"), *map(_format_time, (own.last_at, own.proven_at)), state

    made, failed = sum(own.made for own in report.backups), sum(own.failed for own in report.backups)
    without = sorted({guest.name for guest in report.guests} - {own.guest for own in report.backups})
    return _split(
        "Backups",
        f"{made} made, {failed} failed." + (f" Left out of backups: {format_first(without, FEW)}." if without else ""),
        ("guest", "made", "failed", "last", "last proof", "now"),
        [(bool(own.failed or own.failure) or own.verdict != "current", make_row(own)) for own in report.backups],
        "{} guests have current backups, and none failed",
    )


def _make_comparisons(report: PeriodReport) -> Section:
    rows = [
        (
            own.verdict not in WELL_COMPARED,
            (
                *(own.disk, ", ".join(own.guests) or "-", str(own.made), _format_time(own.last_at)),
                f"{own.verdict}: {own.detail}" if own.detail else own.verdict,
            ),
        )
        for own in report.comparisons
    ]
    never = sum(own.last_at is None for own in report.comparisons)
    summary = f"{sum(own.made for own in report.comparisons)} made."
    return _split(
        "Comparisons of replicas",
        summary + (f" Not compared yet: {format_count(never, 'disk')}." if never else "")
        if rows
        else "None is recorded.",
        ("disk", "guest", "made", "last", "now"),
        rows,
        "{} disks have no known difference",
    )


def _make_drills(report: PeriodReport) -> Section:
    rows = [
        (
            drill.result != PASSED,
            (
                *(_format_time(drill.at), drill.drill, drill.target, format_seconds(drill.recovery_s)),
                drill.result if drill.result == PASSED else f"{drill.result}: {drill.message}",
            ),
        )
        for drill in reversed(report.drills)
    ]
    head = ("began", "drill", "target", "longest outage", "result")
    return _split("Drills", "" if rows else "None is recorded.", head, rows, "{} drills passed")


def _list_sections(report: PeriodReport) -> list[Section]:
    makers = (_make_outages, _make_availability, _make_backups, _make_comparisons, _make_drills)
    return [make(report) for make in makers]


def render_text(report: PeriodReport) -> str:
    """Return the report as text, with nothing in it that a terminal would obey."""
    lines = [*textwrap.wrap(summarize(report), WIDTH), _describe_period(report), *_list_gaps(report)]
    for section in _list_sections(report):
        lines += ["", section.title, *([f"  {section.summary}"] if section.summary else [])]
        rows = (section.head, *section.rows) if section.rows else ()
        widths = [max(map(len, column)) for column in zip(*rows)]
        lines += ("  " + "  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)
        lines += [f"  {'and ' if rows else ''}{section.about_others}"] if section.others else []
    return "".join("".join(each if each.isprintable() else " " for each in line) + "\n" for line in lines)


def render_html(report: PeriodReport) -> str:
    """Return the report as one document that needs nothing else."""
    outages = [outage for guest in report.guests for outage in guest.outages]
    longest = max(outages, key=lambda outage: outage.seconds, default=None)
    whole = sum(guest.availability == 100 for guest in report.guests)
    figures = [(f"{whole} of {len(report.guests)}", "guests at 100 %"), (str(len(outages)), "recorded outages")]
    if longest is not None and longest.seconds:
        figures.append((_format_span(longest.seconds), f"longest: {longest.guest}"))
    if report.backups is not None:
        current = sum(own.verdict == "current" for own in report.backups)
        figures.append((f"{current} of {len(report.backups)}", "backups are current"))
    headline, *findings = summarize(report).split("; ")
    return render(
        "report.html.j2",
        headline=headline,
        findings=findings,
        period=_describe_period(report),
        gaps=list(_list_gaps(report)),
        figures=figures,
        sections=_list_sections(report),
    )
