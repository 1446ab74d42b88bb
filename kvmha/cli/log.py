"""kvmha log: show what kvmha, Pacemaker and libvirt wrote, from all nodes, on one clock."""

from __future__ import annotations

import json
import re
import sys
import time

from kvmha.cli import output
from kvmha.drill import node_journals
from kvmha.drill.double_run import read_node_names
from kvmha.drill.node_access import NodeAccess
from kvmha.errors import UserError, no_such
from kvmha.gather.guest_identity import read_guest_identity
from kvmha.host import CommandError
from kvmha.record import plain
from kvmha.tools import cib

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host
    from kvmha.tools.cluster_log import LogLine

INCOMPLETE = 1
"""The exit code if a node could not be read."""

UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86_400}

ORDER = re.compile(r"\b(?:Initiating \w+ operation|Requesting local execution of|Asking \S+ to execute) ")
"""What Pacemaker says before each action; the agent's lines and the result follow."""

DATES = ("%Y-%m-%d", "%Y-%m-%d %H:%M", "%Y-%m-%d %H:%M:%S")


def run(args: argparse.Namespace, host: Host) -> int:
    """Print the lines of all nodes that can be reached, and name the others."""
    since = parse_since(args.since, now=host.wall_clock())
    if args.guest is not None and not args.guest.strip():
        raise UserError("--guest: no name given")
    access = NodeAccess(host)
    nodes = read_node_names(host)
    for name in args.node:
        if name not in nodes:
            raise no_such("node", name, nodes)
    nodes = tuple(name for name in nodes if name in args.node or not args.node)
    log = node_journals.gather_log(access, nodes, since)
    lines = log.lines if args.guest is None else _select_guest(host, args.guest, log.lines)
    if args.json:
        for line in lines:
            print(json.dumps(plain(line)))
    else:
        output.print_wrapped(format_line(line) for line in lines if args.guest is None or not ORDER.search(line.text))
    sys.stdout.flush()
    for node, problem in log.problems.items():
        print(f"kvmha: {node}: {problem}", file=sys.stderr)
    return INCOMPLETE if log.problems else 0


def _select_guest(host: Host, name: str, lines: tuple[LogLine, ...]) -> tuple[LogLine, ...]:
    """Return the lines about a guest, also those in which libvirt calls it by its own name or UUID. Raises UserError if
    there are none, and the cluster has no such resource.
    """
    names = {name}
    try:
        live = cib.parse(cib.query(host))
        names |= set(filter(None, read_guest_identity(host, live, name)))
        is_known = live.resource(name) is not None
    except (CommandError, UserError):
        # The log is read just because the cluster does not answer.
        live, is_known = None, True
    selected = tuple(line for line in lines if line.is_about(names))
    if not selected and live is not None and not is_known:
        guests = (resource.id for resource in live.walk() if resource.agent.endswith(":VirtualDomain"))
        raise no_such("guest", name, guests)
    return selected


def parse_since(text: str, *, now: float) -> float:
    """Return a time in seconds since the epoch, from an age or a local date. Raises UserError."""
    age = re.fullmatch(r"(\d{1,9})([smhd])", text.strip(), re.ASCII)
    if age is not None:
        return max(now - int(age[1]) * UNITS_S[age[2]], 0.0)
    for form in DATES:
        try:
            at = time.mktime(time.strptime(text.strip().replace("T", " "), form))
        except (ValueError, OverflowError):
            continue
        if at > now:
            raise UserError(f"--since: in the future: {text}")
        return max(at, 0.0)
    raise UserError(f"--since: not a time: {text or 'nothing'} (expected 30m, 1h, 2d, or a date such as 2026-12-24)")


def format_line(line: LogLine) -> str:
    """Return a line for people, with the local time to the millisecond, and nothing that a terminal would obey."""
    clock = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(line.at))
    text = f"{clock}.{int(line.at % 1 * 1000):03d} {line.node} {line.by}: {' '.join(line.text.split())}"
    return "".join(letter if letter.isprintable() else "?" for letter in text)
