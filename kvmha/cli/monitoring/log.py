"""kvmha log: show what kvmha, Pacemaker and libvirt wrote, from all nodes, on one clock."""

from __future__ import annotations

import argparse
import json
import re
import sys

from kvmha.cli import output
from kvmha.cli.times import parse_past
from kvmha.cluster.state.guest_log import select_guest_lines
from kvmha.errors import UserError, no_such
from kvmha.host import Host, dates
from kvmha.nodes import journals
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.members import read_node_names
from kvmha.record import plain
from kvmha.tools.systemd.cluster_log import LogLine

INCOMPLETE = 1
"""The exit code if a node could not be read."""

ORDER = re.compile(r"\b(?:Initiating \w+ operation|Requesting local execution of|Asking \S+ to execute) ")
"""What Pacemaker says before each action; the agent's lines and the result follow."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the lines of all nodes that can be reached, and name the others."""
    since = parse_past("--since", args.since, now=host.wall_clock())
    if args.guest is not None and not args.guest.strip():
        raise UserError("--guest: no name given")
    access = NodeAccess(host)
    nodes = read_node_names(host)
    for name in args.node:
        if name not in nodes:
            raise no_such("node", name, nodes)
    nodes = tuple(name for name in nodes if name in args.node or not args.node)
    log = journals.gather_log(access, nodes, since)
    lines = log.lines if args.guest is None else select_guest_lines(host, args.guest, log.lines)
    if args.json:
        for line in lines:
            print(json.dumps(plain(line)))
    else:
        output.print_wrapped(format_line(line) for line in lines if args.guest is None or not ORDER.search(line.text))
    sys.stdout.flush()
    for node, problem in log.problems.items():
        print(f"kvmha: {node}: {problem}", file=sys.stderr)
    return INCOMPLETE if log.problems else 0


def format_line(line: LogLine) -> str:
    """Return a line for people, with the local time to the millisecond, and nothing that a terminal would obey."""
    clock = dates.format_local(line.at)
    text = f"{clock}.{int(line.at % 1 * 1000):03d} {line.node} {line.by}: {' '.join(line.text.split())}"
    return "".join(letter if letter.isprintable() else "?" for letter in text)
