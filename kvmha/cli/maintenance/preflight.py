"""kvmha preflight: check whether a guest can migrate, and what that takes."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.errors import UserError
from kvmha.features.migration import movability
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.preflight import VERDICTS
from kvmha.host import Host
from kvmha.policy.migration import migration_devices
from kvmha.policy.migration_prediction import MigrationPrediction
from kvmha.policy.migration_preflight import Preflight
from kvmha.problem import PREFLIGHT_KEYS
from kvmha.record import plain

EXIT_CODES = {migration_devices.LIVE: 0, migration_devices.COLD: 1, migration_devices.REFUSED: 1}


def target_of(args: argparse.Namespace) -> str | None:
    """Return the target that was named, or None. Raises UserError for two."""
    if args.node and args.to and args.node != args.to:
        raise UserError(f"two targets given: {args.node} and --to {args.to} (name only one)")
    target: str | None = args.to or args.node
    return target


def handler(args: argparse.Namespace, host: Host) -> int:
    """Judge a definition, or look at a guest and its targets."""
    if bool(args.guest) == bool(args.domain_xml):
        raise UserError("name a guest, or a definition with --domain-xml FILE (one of the two)")
    if args.domain_xml:
        if target_of(args):
            raise UserError("--domain-xml: takes no target, as it checks without a cluster")
        return _judge_definition(args, host)
    context = MigrationContext(host)
    context.measures_path = args.measure_path
    guest = GuestResource(context, args.guest)
    results = movability.judge_targets(context, guest, target_of(args), measures=not args.no_probe)
    if args.json:
        judged_targets = [{**plain(preflight), "forecast": plain(prediction)} for preflight, prediction in results]
        print(json.dumps({"guest": guest.name, "targets": judged_targets}))
    else:
        for preflight, prediction in results:
            _print_preflight(preflight, prediction)
    return min((EXIT_CODES[preflight.verdict] for preflight, _ in results), default=1)


def _judge_definition(args: argparse.Namespace, host: Host) -> int:
    reasons = movability.judge_definition(host, args.domain_xml)
    verdict = migration_devices.combine_reasons(reasons)
    if args.json:
        print(json.dumps({"verdict": verdict, "reasons": plain(reasons, PREFLIGHT_KEYS)}))
    else:
        print(f"{args.domain_xml}: {VERDICTS[verdict]}")
        for reason in reasons:
            print(f"    {reason.effect}: " + reason.said)
    return EXIT_CODES[verdict]


def _print_preflight(preflight: Preflight, prediction: MigrationPrediction | None) -> None:
    print(f"{preflight.guest} to {preflight.target}: {VERDICTS[preflight.verdict]}")
    for reason in preflight.reasons:
        if reason.level != migration_devices.ALLOWS:
            print(f"    {reason.effect}: " + reason.said)
    print_prediction(prediction)
    sys.stdout.flush()


def print_prediction(prediction: MigrationPrediction | None) -> None:
    """Print what a migration takes, and what would make it faster; nothing if that was not predicted."""
    if prediction is None:
        return
    print(
        f"    prediction: {prediction.seconds:.0f} s, pause about {prediction.downtime_ms} ms, {prediction.means}, "
        f"arrives with a probability of {prediction.probability:.0%} ({prediction.chain})"
    )
    for advice in prediction.advice:
        print(f"        {advice}")
