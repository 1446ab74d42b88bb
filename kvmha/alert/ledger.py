"""What the cluster has told people, and the drills that are no news, in private attributes.

Each node keeps a copy of the newest ledger, so it lasts as long as one node does. What a race loses is sent twice.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha.alert.recipients import has_recipients
from kvmha.host import CommandError, Host
from kvmha.policy.protection.alarms import PLANNED_S, Drill, Ledger
from kvmha.store.attributes import ALERT_LEDGER, DRILL_TIMES
from kvmha.tools.pacemaker import node_attributes

AFTER_DRILL_S = 30.0
"""Seconds in which the nodes' reports still show a drill's fault."""


def query(host: Host) -> Ledger:
    """Return the newest ledger. Raises CommandError."""
    copies = (ALERT_LEDGER.load(text, Ledger) for text in node_attributes.of_all_nodes(host, ALERT_LEDGER).values())
    return max(filter(None, copies), key=lambda each: each.revision, default=Ledger())


def keep_copy(host: Host, here: str) -> Ledger:
    """Return the newest ledger, and make it this node's. Raises CommandError."""
    newest = query(host)
    text = ALERT_LEDGER.render(newest)
    if newest.revision and node_attributes.of_all_nodes(host, ALERT_LEDGER).get(here) != text:
        node_attributes.write(host, ALERT_LEDGER, text)
    return newest


def publish(host: Host, changed: Ledger) -> Ledger:
    """Make a changed ledger the newest one, and return that. Raises CommandError."""
    newest = changed.replace(revision=changed.revision + 1)
    node_attributes.write(host, ALERT_LEDGER, ALERT_LEDGER.render(newest))
    return newest


def query_drills(host: Host) -> list[Drill]:
    """Return the last drill of each node that has run one. Raises CommandError."""
    drills = (DRILL_TIMES.load(text, Drill) for text in node_attributes.of_all_nodes(host, DRILL_TIMES).values())
    return list(filter(None, drills))


@contextlib.contextmanager
def announce_drill(host: Host) -> Iterator[None]:
    """Tell the nodes that the faults of this block are planned. If the process is killed, that ends by itself."""
    if not has_recipients(host):
        yield
        return
    # Pacemaker has whole seconds.
    begin = host.wall_clock() - 1.0

    def announce(seconds: float) -> None:
        with contextlib.suppress(CommandError):
            node_attributes.write(
                host, DRILL_TIMES, DRILL_TIMES.render(Drill(begin=begin, end=host.wall_clock() + seconds))
            )

    announce(2 * PLANNED_S)
    try:
        yield
    finally:
        announce(AFTER_DRILL_S)
