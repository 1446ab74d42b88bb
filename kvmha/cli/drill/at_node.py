"""kvmha drill at-node: what a drill's runner has a node do to itself. Not for people."""

from __future__ import annotations

import argparse
import json

from kvmha.features.drill import at_node, faults, orphaned
from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.record import plain


def hello(args: argparse.Namespace, host: Host) -> int:
    print(json.dumps(at_node.describe_readiness(host)))
    return 0


def watch(args: argparse.Namespace, host: Host) -> int:
    from kvmha.features.drill import node_observer

    node_observer.print_observations(host, interval_s=max(float(args.interval), 0.1))
    return 0


def undo(args: argparse.Namespace, host: Host) -> int:
    print(json.dumps({"undone": list(faults.revert_fault(host))}))
    return 0


def ready(args: argparse.Namespace, host: Host) -> int:
    print(faults.plan_fault(host, args.node, at_node.parse_fault(args.fault)).message)
    return 0


def strike(args: argparse.Namespace, host: Host) -> int:
    print(json.dumps(plain(faults.inject_fault(host, args.node, at_node.parse_fault(args.fault)))), flush=True)
    return 0


def hunt(args: argparse.Namespace, host: Host) -> int:
    from kvmha.features.drill.faults import daemons

    daemons.kill_agent_in_action(host, args.guest, args.action)
    return 0


def hunted(args: argparse.Namespace, host: Host) -> int:
    from kvmha.features.drill.faults import daemons

    print(json.dumps({"at": daemons.read_kill_time(host)}))
    return 0


def load(args: argparse.Namespace, host: Host) -> int:
    at_node.make_load(host, args.memory, args.send_to)
    return 0


def guard(args: argparse.Namespace, host: Host) -> int:
    for line in orphaned.guard_runner(NodeAccess(host)):
        print(line, flush=True)
    return 0


def guard_power(args: argparse.Namespace, host: Host) -> int:
    from kvmha.features.drill import level_check

    if message := level_check.guard_power(NodeAccess(host)):
        print(message, flush=True)
    return 0


HANDLERS = {
    "hello": hello,
    "watch": watch,
    "undo": undo,
    "ready": ready,
    "strike": strike,
    "hunt": hunt,
    "hunted": hunted,
    "load": load,
    "guard": guard,
    "guard-power": guard_power,
}
