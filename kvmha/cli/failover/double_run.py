"""kvmha double-run: observe all nodes, and report guests that are active twice."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.cli.messages import own_node
from kvmha.cluster.downtime.drill_records import BREACH_KEYS
from kvmha.errors import UserError
from kvmha.features.drill import double_run
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.members import read_node_names
from kvmha.problem import Problem
from kvmha.record import plain

FOUND_OR_UNKNOWN = 1
"""The exit code if a guest was active twice, or might have been: a node was never reached."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Observe, and report each guest that is active twice."""
    seconds = None
    if args.seconds is not None:
        if not args.seconds.isdecimal() or not int(args.seconds):
            raise UserError(f"--seconds: invalid number: {args.seconds} (expected 1 or more)")
        seconds = float(args.seconds)
    nodes = read_node_names(host)
    own_name = own_node(host, nodes)

    def report(breach: Problem) -> None:
        print(json.dumps(plain(breach, BREACH_KEYS)) if args.json else breach.said, flush=True)
        double_run.send_alert(host, breach)

    count, unheard = double_run.observe_nodes(
        host, NodeAccess(host, own_name), nodes, seconds=seconds, report_breach=report, print_message=_print_message
    )
    if unheard:
        _print_message(f"never reached: {', '.join(unheard)} (root has to log in there by ssh without a password)")
    return FOUND_OR_UNKNOWN if count or unheard else 0


def _print_message(text: str) -> None:
    print(f"kvmha: {text}", file=sys.stderr, flush=True)
