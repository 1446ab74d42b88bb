"""kvmha site status: show the replicas of a standby, or the guests that are away from their home."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator

from kvmha.actions.status.second_site import gather_site
from kvmha.cli import output
from kvmha.host import Host
from kvmha.policy.sites import site_status
from kvmha.policy.sites.site import format_loss
from kvmha.policy.sites.site_status import SiteStatus
from kvmha.problem import WELL
from kvmha.record import plain

NOT_WELL = 1


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the status of this site."""
    status = gather_site(host)
    if args.json:
        print(json.dumps({"level": status.level, **plain(status)}, indent=2))
    else:
        output.print_wrapped(_format_home(status) if status.standby else _format_standby(status))
        output.print_wrapped(status.problems)
    return 0 if status.level == WELL else NOT_WELL


def _format_home(status: SiteStatus) -> Iterator[str]:
    width = max(map(len, status.away), default=0)
    for guest in status.away:
        yield f"{guest:{width}}  away at {status.standby} (kvmha site back {guest} there brings it home)"
        age_s = status.copy_age_s.get(guest)
        yield (
            "  no backup from that site has arrived yet"
            if age_s is None
            else f"  its newest backup here is {format_loss(age_s)} old"
        )
    yield f"{'' if status.away else 'no guest is away; '}kvmha site status at {status.standby} shows the site replicas"
    yield from filter(None, [site_status.format_answer(status)])


def _format_standby(status: SiteStatus) -> Iterator[str]:
    cells = (site_status.format_comparison, site_status.format_rehearsal, site_status.format_changes)
    rows = [(replica.guest, replica.said, *(cell(replica) for cell in cells)) for replica in status.replicas]
    widths = [max(map(len, column)) for column in zip(*rows)]
    for replica, row in zip(status.replicas, rows):
        yield "  ".join(cell.ljust(width) for cell, width in zip(row, widths) if width).rstrip()
        yield from ("  " + text for text in (*replica.problems, *replica.remarks) if text != replica.said)
    yield site_status.format_pull(status)
