"""corosync-cmapctl: the times with which corosync runs, whatever its file says by now, and those it measures."""

from __future__ import annotations

import re

from kvmha.host import Host
from kvmha.policy.hosts.node_facts import RoundTrip

PREFIX = "runtime.config.totem."
ARGV = ("corosync-cmapctl", PREFIX)
"""All keys below a prefix (corosync-cmapctl(8))."""

STATISTICS_ARGV = ("corosync-cmapctl", "-m", "stats")

CANCEL_WAIT_ARGV = ("corosync-cmapctl", "-s", "quorum.cancel_wait_for_all", "u8", "1")
"""End wait_for_all on this node (cmap_keys(7))."""


def parse(text: str) -> dict[str, int]:
    """Return the numbers by key, without the prefix: ``runtime.config.totem.token (u32) = 3000``."""
    values = {}
    for line in text.splitlines():
        name, equals, value = line.partition(" = ")
        key = name.partition(" (")[0].strip()
        if equals and key.startswith(PREFIX) and value.strip().isdigit():
            values[key[len(PREFIX) :]] = int(value)
    return values


def runtime(host: Host, *, timeout: float) -> dict[str, int]:
    """Return the times of the corosync that runs here. Raises CommandError where none does."""
    return parse(host.run(*ARGV, timeout=timeout).out)


def parse_round_trips(text: str) -> tuple[RoundTrip, ...]:
    """Return the round trips to other nodes: ``stats.knet.node2.link0.latency_ave (u32) = 167``, in microseconds.

    It is 0 for the node itself, and until a link has answered (seen with corosync 3.1.7).
    """
    rows = re.findall(r"^stats\.knet\.node(\d+)\.link(\d+)\.latency_ave \(\w+\) = (\d+)$", text, re.MULTILINE)
    return tuple(RoundTrip(nodeid=int(node), link=int(link), ms=int(us) / 1000) for node, link, us in rows if int(us))


def query_round_trips(host: Host, *, timeout: float) -> tuple[RoundTrip, ...]:
    """Return those that the corosync of this node has measured. Raises CommandError where none runs."""
    return parse_round_trips(host.run(*STATISTICS_ARGV, timeout=timeout).out)
