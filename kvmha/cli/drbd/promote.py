"""kvmha drbd promote: show what prevents the promotion of this node's data, and promote it anyway."""

from __future__ import annotations

import argparse

from kvmha.actions.replication import promote
from kvmha.actions.replication.promote import PromotionCheck
from kvmha.cli.drbd.terminal import confirm_resource
from kvmha.cli.output import start_report
from kvmha.host import Host
from kvmha.policy.values.formats import format_kib


def run(args: argparse.Namespace, host: Host) -> int:
    """Show what prevents the promotion, and promote with --accept-loss. Returns 1 if it is prevented."""
    report = start_report(args)
    check = promote.check_promotion(host, args.resource)
    node = check.local.node
    is_promoted = check.local.replica.is_promoted
    if not args.json:
        print(f"{args.resource}: already promoted on {node}" if is_promoted else "\n".join(explain(check)))
    try:
        if is_promoted or check.is_free:
            return 0
        if not args.accept_loss:
            return 1
        promote.refuse_objection(check)
        confirm_resource(args, f"\n{args.resource} will be promoted with the data of {node}.")
        if args.dry_run:
            for step in promote.describe_steps(check):
                report.step(step)
            return 0
        is_promoted = promote.promote_with_loss(host, check, timeout=args.wait, report=report.step)
        return 0 if is_promoted else 1
    finally:
        # Also after a refusal, whose grounds it shows.
        report.finish(
            resource=args.resource,
            node=node,
            promoted=is_promoted,
            may_be_lost=check.losses,
            excluded=bool(check.exclusions),
        )


def explain(check: PromotionCheck) -> list[str]:
    """Return lines on what prevents the promotion, and on the data that may be lost."""
    local = check.local
    refusal = check.refusal
    lines = [f"{local.resource} on {local.node}:"]
    for loss in check.losses:
        lines.append(f"  - {loss.sentence}")
        if loss.out_of_sync_kib is not None:
            lines.append(f"    at least {format_kib(loss.out_of_sync_kib)} differ")
    if refusal is not None and not any(refusal in line for line in lines):
        lines.append(f"  - {refusal}")
    if check.exclusions:
        lines.append("  - another node prevents its promotion here, because it has continued without this node")
    if len(lines) == 1:
        return [
            f"{local.resource} on {local.node}: nothing prevents its promotion; the cluster promotes it when necessary"
        ]
    if any(loss.code == "split-brain" for loss in check.losses):
        lines.append(f"If the other node runs or can be started, use kvmha drbd heal {local.resource} instead.")
    else:
        lines.append("If the other node can be started again, do that instead: then nothing is lost.")
    return lines
