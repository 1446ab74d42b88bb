"""kvmha drbd heal: explain a split brain, and end it by discarding what one node has written."""

from __future__ import annotations

import argparse

from kvmha.actions.replication import heal
from kvmha.cli.drbd.terminal import ProgressLine, confirm_resource, warn
from kvmha.cli.output import ChangeReport, start_report
from kvmha.host import Host
from kvmha.policy.drbd import split_brain
from kvmha.policy.drbd.split_brain import SplitReplica

RELATION_TEXTS = {
    split_brain.SAME: "the same data; nothing to discard",
    split_brain.PARTED: "split brain: both were written since the split",
    split_brain.AHEAD: "{mine} has newer data; {theirs} has written nothing of its own",
    split_brain.BEHIND: "{theirs} has newer data; {mine} has written nothing of its own",
    split_brain.UNRELATED: "no common generation: one replica would be copied completely",
    split_brain.UNSEEN: "{theirs} cannot be reached, so it is not known which data is newer",
}


def run(args: argparse.Namespace, host: Host) -> int:
    """Explain the split brain, and end it with --discard."""
    report = start_report(args)
    local, replicas = heal.gather_replicas(host, args.resource, is_local_only=args.here, warn=warn)
    if not args.json:
        print("\n".join(explain(args.resource, local.node, replicas, host.wall_clock())))
    result: dict[str, object] = {"discard": None, "whole": False, "open_commands": ()}
    try:
        if args.discard is None:
            return 0
        discard = heal.Discard(
            local, replicas, args.discard, is_whole=args.whole, is_local_only=args.here, report=report.step
        )
        question = f"\nEverything that {args.discard} has written to {args.resource} since the split will be lost."
        confirm_resource(args, question)
        discard.carry_out(is_dry_run=args.dry_run)
        result = {"discard": discard.victim, "whole": discard.is_whole, "open_commands": discard.open_commands}
        if discard.missing_nodes:
            return 1
        return 0 if args.dry_run or args.no_wait or args.here else _follow_sync(discard, report)
    finally:
        # Also after a refusal, whose grounds it shows.
        report.finish(resource=args.resource, sides=replicas, **result)


def _follow_sync(discard: heal.Discard, report: ChangeReport) -> int:
    line = ProgressLine(is_quiet=report.is_json)
    end = discard.wait_for_sync(line.show)
    line.close()
    assert end is not None, "it has no timeout"
    report.step(end.message)
    return 0 if end.is_in_sync else 1


def explain(resource: str, own_name: str, replicas: dict[str, SplitReplica | None], now: float) -> list[str]:
    """Return lines on each replica, and on how this node's relates to the others."""
    lines = [f"{resource}, as seen by {own_name}:", *split_brain.describe_replicas(replicas, now)]
    own_replica = replicas[own_name]
    assert own_replica is not None
    for name, side in sorted(replicas.items()):
        if name == own_name:
            continue
        if side is not None and len(replicas) > 2 and (side.is_diskless or own_replica.is_diskless):
            lines.append(f"{own_name} and {name}: {name if side.is_diskless else own_name} has no data of its own")
            continue
        lines.append(
            f"{own_name} and {name}: "
            f"{RELATION_TEXTS[split_brain.compare_data(own_replica, side)].format(mine=own_name, theirs=name)}"
        )
    return lines
