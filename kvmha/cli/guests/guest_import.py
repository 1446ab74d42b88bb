"""kvmha guest import: a guest of Proxmox or VMware."""

from __future__ import annotations

import argparse

from kvmha.cli.change_options import make_options
from kvmha.cli.output import print_progress, start_report
from kvmha.features.imports.guest_import import ImportRequest, import_guest
from kvmha.host import Host
from kvmha.record import plain
from kvmha.remedy import advise, with_remedy

FAILED = 1


def run(args: argparse.Namespace, host: Host) -> int:
    """Import the guest. Raises UserError if nothing was changed."""
    report = start_report(args)
    options = make_options(args, host, "guest import", report)
    request = ImportRequest(
        source=args.source,
        arguments=tuple(args.fields),
        is_as_is=args.as_is,
        is_tried=args.is_tried,
        timeout_s=args.timeout * 60.0,
    )
    outcome = import_guest(host, request, options)
    name = outcome.addition.guest
    if outcome.addition.result == "added" and not args.json:
        remedy = advise(f"kvmha guest start {name}", condition="keep the old guest off for good, then run")
        print(f"{name}: would be added, stopped" if args.dry_run else with_remedy(f"{name}: added, stopped", remedy))
    report.finish(
        **plain(outcome.addition),
        firmware=outcome.firmware,
        boot=outcome.boot,
        interfaces=outcome.interfaces,
        left_out=outcome.left_out,
        changed=outcome.changed,
        trial=outcome.trial,
    )
    if outcome.has_failed_trial:
        print_progress(
            with_remedy(
                f"kvmha: {name}: the test boot of --try failed",
                "check its devices with " + advise(f"kvmha guest edit {name}"),
            )
        )
    return FAILED if outcome.has_failed_trial else 0
