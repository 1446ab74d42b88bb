"""kvmha alerts: a test of the alerts, and those that were held back, because too many came at once."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from kvmha.cli import output
from kvmha.cli.arguments import add_change_options
from kvmha.host import Host
from kvmha.record import plain

if TYPE_CHECKING:
    import argparse


UNDELIVERED = 1
"""The exit code where a recipient could not be reached."""


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "alerts",
        description="Show the alerts that this node has held back from mail and webhooks, by kind and subject. Exit "
        "code 0: done; 1: with --test or --tell, a recipient could not be reached.",
    )
    acts = parser.add_mutually_exclusive_group()
    acts.add_argument("--test", action="store_true", help="send a test from each node to all its recipients")
    acts.add_argument(
        "--tell",
        action="store_true",
        help="send them in one message, and the daily report if it is due (kvmha-alerts.timer does so every hour)",
    )
    add_change_options(parser)
    parser.set_defaults(handler=run)


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the alerts that are held back, or send them, or a test."""
    # Not at the top: the help needs none of it.
    from kvmha.alert import held_back
    from kvmha.cluster.state.alert_mistakes import find_mistakes
    from kvmha.tools import alert_conf

    if args.test:
        return _run_test(args, host)
    counts = held_back.count_all(host)
    delivered, failed = held_back.send_summary(host) if args.tell and not args.dry_run else ((), ())
    planned = held_back.list_channels(host) if args.tell and args.dry_run else ()
    if args.tell and alert_conf.read_channels(host).described.report:
        from kvmha.features.report.daily_report import send_if_due

        daily = send_if_due(host, is_dry_run=args.dry_run)
        failed += daily.failed
        delivered, planned = ((), planned + daily.told) if args.dry_run else (delivered + daily.told, ())
    mistakes = find_mistakes(host)
    if not args.json:
        print(held_back.make_summary(counts).sentence.rstrip("\n") if counts else "no alerts are held back")
        for label, texts in (("sent", delivered), ("would send", planned), ("not sent", failed)):
            for text in texts:
                print(f"{label}: {text}")
        for mistake in mistakes:
            print(mistake)
    output.start_report(args).finish(held_back=counts, told=(*delivered, *planned), failed=failed, mistakes=mistakes)
    return UNDELIVERED if failed else 0


def _run_test(args: argparse.Namespace, host: Host) -> int:
    from kvmha.alert import trial

    report = output.start_report(args)
    trials = trial.send_tests(host, is_dry_run=args.dry_run)
    for each in () if args.json else trials:
        for label, texts in (("would send" if args.dry_run else "sent", each.told), ("not sent", each.failed)):
            for text in texts:
                print(f"{each.node}: {label}: {text}")
    report.finish(tests=plain(trials))
    return UNDELIVERED if any(each.failed for each in trials) else 0
