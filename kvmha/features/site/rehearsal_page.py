"""A rehearsal's report as one page of HTML that needs nothing else."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.cluster.html.rendering import render
from kvmha.features.site.rehearsal_run import RehearsedGuest
from kvmha.features.site.standby import Standby
from kvmha.host import dates
from kvmha.policy.backups.backup_records import ANSWERS, BOOTED, ProofRecord
from kvmha.policy.sites.site import format_loss
from kvmha.store.files import REHEARSAL_REPORTS


def name_report(at: float) -> str:
    """Return the path at which a rehearsal of that time leaves its report."""
    return f"{REHEARSAL_REPORTS.path}/rehearsal-{dates.format_utc(at, '%Y%m%d-%H%M%S')}.html"


def render_html(standby: Standby, guests: Sequence[RehearsedGuest], at: float, *, is_earlier: bool = False) -> str:
    """Return the page of a rehearsal that began at that time, of the replicas or of earlier backups."""
    results = [(guest, guest.result) for guest in guests if guest.result is not None]
    passed = [result for _guest, result in results if result.has_passed]
    verdict, colour = ("passed", "good") if len(passed) == len(results) else ("failed", "bad")
    if verdict == "passed" and any(result.said for result in passed):
        verdict = "passed with remarks"
        colour = "fair"
    tiles = [
        (f"{len(passed)} of {len(results)}", "guests started"),
        (str(sum(bool(result.service) for result in passed)), "services answered"),
        (f"{max(result.seconds for result in passed):.0f} s" if passed else "-", "until the last one was up"),
        (
            format_loss(max(guest.age_s for guest in guests)),
            f"age of the oldest {'backup' if is_earlier else 'replica'}",
        ),
    ]
    rows = [
        (
            guest.guest,
            _describe(result),
            guest.backup,
            format_loss(guest.age_s),
            f"{result.seconds:.0f} s" if result.has_passed else "-",
        )
        for guest, result in results
    ]
    return render(
        "rehearsal.html.j2",
        title=f"Rehearsal of {standby.settings.of} at {standby.name}",
        at=at,
        node=standby.host.name(),
        verdict=verdict,
        colour=colour,
        figures=tiles,
        remarks=[(guest.guest, result) for guest, result in results if result.said],
        rows=rows,
        notes=[(guest.guest, note) for guest in guests for note in guest.notes],
        is_earlier=is_earlier,
    )


def _describe(result: ProofRecord) -> str:
    if result.state == ANSWERS:
        return f"{result.service or 'its guest agent'} answered"
    if result.state == BOOTED:
        return "booted: it reads and writes its disks"
    return "did not start" if result.has_failed else "not known"
