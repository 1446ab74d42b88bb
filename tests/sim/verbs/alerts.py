"""kvmha alerts --tell."""

from __future__ import annotations

from kvmha import alert
from kvmha.alert import channels, held_back
from kvmha.problem import Problem
from tests.sim import clusters
from tests.sim.driver import Case

MAILBOX = "/var/lib/mailbox"

SENDMAIL = f"#!/bin/sh\ncat >>{MAILBOX}\n"
"""The administrator's own; no mail server is played."""


def is_told(world):
    """Tell whether a mail has the alerts that were held back, and the node has forgotten them."""
    node = world.nodes["n1"]
    return b"backup-failed web1: 2" in node.files.read(MAILBOX) and not held_back.count_all(node.host)


@clusters.stored
def with_held_back():
    """Of three equal alerts n1 has held two back, in the file of Pacemaker's alert agent, which outlives a boot."""
    world = clusters.three_nodes()
    node = world.nodes["n1"]
    node.files.put("/usr/local/sbin/sendmail", SENDMAIL, 0o755)
    node.files.put("/etc/kvmha/alert.conf", "mail root\n")
    for _ in range(3):
        problem = Problem(code="backup-failed", subject="web1", said="no room")
        world.finish(node.spawn(("alert",), play=lambda _, problem=problem: alert.tell(node.host, problem)))
    for suffix in ("", ".lock"):
        own, lasting = (file.path + suffix for file in channels.STATE_FILES)
        node.files.put(lasting, node.files.read(own))
        node.files.remove(own)
    return world


# If it cannot note what it has sent, it ends with 0, and sends that again the next time.
CASES = [Case("alerts --tell", is_told, with_held_back, is_detached=True, points=5)]
