"""kvmha guest create and clone: the verbs that make a new guest."""

from __future__ import annotations

import argparse

from kvmha.actions.guest_config.addition import Addition
from kvmha.cli.change_options import make_options
from kvmha.cli.messages import check_confirmation
from kvmha.cli.output import ChangeReport, print_progress, start_report
from kvmha.features.guests import clone, create
from kvmha.host import Host
from kvmha.record import plain

FAILED = 1


def run_verb(args: argparse.Namespace, host: Host) -> int:
    """Run the verb that the arguments name. Raises UserError if nothing was changed."""
    report = start_report(args)
    options = make_options(args, host, f"guest {args.verb}", report)
    if args.verb == "clone":
        request = clone.CloneRequest(
            origin=args.origin,
            name=args.guest,
            arguments=tuple(args.fields),
            is_stopped=args.stopped,
            keeps_identity=args.keep_identity,
            timeout_s=args.timeout * 60.0,
        )
        made = clone.clone_guest(host, request, options)
        return _print_addition(made.addition, report, origin=args.origin, not_renewed=made.not_renewed)
    check_confirmation(args.guest, args.guest if args.confirm is None else args.confirm)
    addition, is_installing = create.create_guest(
        host,
        args.guest,
        args.fields,
        options,
        is_overwritten=args.overwrite,
        is_stopped=args.stopped,
        timeout_s=args.timeout * 60.0,
        waits=not args.no_wait,
    )
    return _print_addition(addition, report, installing=is_installing)


def _print_addition(addition: Addition, report: ChangeReport, **more: object) -> int:
    if not addition.error and not report.is_json:
        state = f"running on {addition.node}" if addition.node else "stopped"
        words = (["unchanged"] if addition.result == "unchanged" else []) + ([state] if not report.is_dry_run else [])
        print(f"{addition.guest}: {', '.join(words) or 'would be added'}")
    report.finish(**plain(addition), **more)
    if addition.error:
        print_progress(f"kvmha: {addition.guest}: not running: {addition.error}")
    return FAILED if addition.error else 0
