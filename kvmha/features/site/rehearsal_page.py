"""A rehearsal's report as one page of HTML that needs nothing else."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from kvmha import __version__
from kvmha.cluster.html import html_page
from kvmha.cluster.html.html_page import make_paragraph, make_table
from kvmha.policy.backup_records import ANSWERS, BOOTED
from kvmha.policy.site import format_loss
from kvmha.tools.xml_text import escape

if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.features.site.rehearsal_run import RehearsedGuest
    from kvmha.features.site.standby import Standby
    from kvmha.policy.backup_records import ProofRecord

FOLDER = "/var/lib/kvmha/site"

METHOD = (
    "Copies of the guests were started together from {}, with their own MAC and IP addresses, in a "
    "network without an uplink. What they wrote was thrown away. Times count from the start of the first copy. The "
    "hook, this site's networks, and services that need a machine outside of the rehearsal were not tested."
)


def name_report(at: float) -> str:
    """Return the path at which a rehearsal of that time leaves its report."""
    return f"{FOLDER}/rehearsal-{time.strftime('%Y%m%d-%H%M%S', time.gmtime(at))}.html"


def render_html(standby: Standby, guests: Sequence[RehearsedGuest], at: float, *, is_earlier: bool = False) -> str:
    """Return the page of a rehearsal that began at that time, of the replicas or of earlier backups."""
    method = METHOD.format("earlier backups" if is_earlier else "the replicas' disks")
    results = [(guest, guest.result) for guest in guests if guest.result is not None]
    passed = [result for _guest, result in results if result.has_passed]
    verdict, badge = ("passed", "good") if len(passed) == len(results) else ("failed", "bad")
    if verdict == "passed" and any(result.said for result in passed):
        verdict = "passed with remarks"
        badge = "fair"
    title = f"Rehearsal of {standby.settings.of} at {standby.name}"
    header = f"{time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime(at))} UTC, on {standby.host.name()}, kvmha {__version__}"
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
    remarks = "".join(
        make_paragraph(f"{guest.guest}: {result.said}", "" if result.has_passed else "ill")
        for guest, result in results
        if result.said
    )
    notes = "".join(make_paragraph(f"{guest.guest}: {note}") for guest in guests for note in guest.notes)
    body = f"""\
<p class="dim">{escape(header)}</p>
<h1>{escape(title)} <span class="badge {badge}">{verdict}</span></h1>
{html_page.make_tiles(tiles)}{remarks}
<h2>Guests, in the order of their start</h2>{make_table(("guest", "result", "backup", "age", "after"), rows, 2)}
{f"<h2>What is different at this site</h2>{notes}" if notes else ""}<h2>Method</h2>{make_paragraph(method)}"""
    return html_page.make_page(title, body)


def _describe(result: ProofRecord) -> str:
    if result.state == ANSWERS:
        return f"{result.service or 'its guest agent'} answered"
    if result.state == BOOTED:
        return "booted: it reads and writes its disks"
    return "did not start" if result.has_failed else "not known"
