"""kvmha quorum: show which partition of a split cluster has quorum, and what the next failure does."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator

from kvmha.cluster.whatif.quorum import format_verdict, judge_partitions
from kvmha.host import Host
from kvmha.policy.quorum import SplitJudgement
from kvmha.record import plain
from kvmha.tools.corosync.corosync_quorumtool import Votes

NO_QUORUM = 1
"""The exit code if no partition has quorum, or corosync does not start with such a file."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print which partition has quorum."""
    is_device_alive = None if args.qdevice_alive is None else args.qdevice_alive == "yes"
    answer = judge_partitions(
        host, args.partition, conf_path=args.corosync_conf, is_device_alive=is_device_alive, is_cold=args.cold
    )
    judgement = answer.judgement
    running = answer.running
    if args.json:
        print(
            json.dumps({**plain(judgement), **({"running": plain(running)} if running is not None else {})}, indent=2)
        )
    else:
        for line in report_lines(judgement, running):
            print(line)
    return 0 if answer.has_quorum else NO_QUORUM


def report_lines(judgement: SplitJudgement, running: Votes | None = None) -> Iterator[str]:
    """Yield the lines for people; first the difference, if votequorum counts otherwise than its file says."""
    parts = [verdict.part for verdict in judgement.parts]
    if running is not None and [(part.is_quorate, part.quorum) for part in parts] != [
        (running.is_quorate, running.quorum)
    ]:
        yield (
            f"!! corosync itself has {'' if running.is_quorate else 'no '}quorum, with {running.total} of "
            f"{running.expected} votes, and needs {running.quorum}: it changed while it ran (wait_for_all, "
            "last_man_standing, or votes that were set), and the rest follows from corosync.conf alone"
        )
    for message in judgement.warnings:
        yield f"!! {message}"
    for verdict in judgement.parts:
        yield format_verdict(verdict)
        for message in verdict.said:
            yield f"    {message}"
        if verdict.may_fence and len(verdict.part.members) > 1:
            count = "any node" if verdict.spare == 1 else f"any {verdict.spare} nodes, one after the other,"
            yield f"    {count} may be lost" if verdict.spare else "    the loss of a node can end its quorum"
    if judgement.down:
        yield f"down: {' '.join(judgement.down)}"
