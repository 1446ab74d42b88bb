"""kvmha alerts: the alerts that were held back, because too many came at once."""

from __future__ import annotations

import json

from kvmha.alert import channels, held_back
from kvmha.tools import alert_conf

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host

UNDELIVERED = 1
"""The exit code where a recipient could not be reached."""


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "alerts",
        description="Show the alerts that this node has held back from mail and webhooks, by kind and subject. Exit "
        "code 0: done; 1: with --tell, a recipient could not be reached.",
    )
    parser.add_argument(
        "--tell",
        action="store_true",
        help="send them in one message, and forget them (kvmha-alerts.timer does so every hour)",
    )
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=run)


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the alerts that are held back, or send them."""
    counts: dict[str, int] = {}
    for path in channels.STATE_FILES:
        for of_recipient in held_back.read_counts(host, path).values():
            # One alert may have been held back from several people.
            counts.update({key: max(count, counts.get(key, 0)) for key, count in of_recipient.items()})
    delivered, failed = held_back.send_summary(host) if args.tell else ((), ())
    mistakes = alert_conf.find_mistakes(host)
    if args.json:
        print(json.dumps({"held_back": counts, "told": delivered, "failed": failed, "mistakes": mistakes}, indent=2))
        return UNDELIVERED if failed else 0
    for line in held_back.make_summary(counts).sentence.splitlines() if counts else ("no alerts are held back",):
        print(line)
    for channel in delivered:
        print(f"sent: {channel}")
    for reason in failed:
        print(f"not sent: {reason}")
    for mistake in mistakes:
        print(mistake)
    return UNDELIVERED if failed else 0
