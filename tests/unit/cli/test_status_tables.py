"""The status on a terminal of 80 by 24."""

from __future__ import annotations

import pytest
from rich.console import Console

from kvmha.cli.monitoring.status_tables import render_status
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, NodeFenceDevice, Resource
from kvmha.policy.protection import judge_protection
from kvmha.policy.protection.causes import diagnose

NODES = ("n1", "n2", "n3")
NAMES = [f"service{number:02}" for number in range(30)]


def show(*, is_quorate=True, **state):
    """Return the lines for thirty guests on two of three nodes, with n1 in this state."""
    nodes = [Node(name=name, fencing=(NodeFenceDevice(name=f"fence-{name}", agent="x"),)) for name in NODES]
    guests = (
        Resource(name=name, agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=(f"n{1 + number % 2}",))
        for number, name in enumerate(NAMES)
    )
    snapshot = ClusterSnapshot(
        is_quorate=is_quorate, nodes=(nodes[0].replace(**state), *nodes[1:]), resources=tuple(guests)
    )
    status = diagnose(judge_protection(snapshot), snapshot, (), {}, "n2")
    console = Console(width=80)
    with console.capture() as capture:
        console.print(render_status(snapshot, status, taken_at="03:00:00", width=80))
    return capture.get().splitlines()


def test_the_cause_and_all_guests_in_trouble_fit_beside_thirty_guests():
    lines = show(is_online=False, is_unclean=True, has_failed_fencing=True)
    assert lines[2].startswith("n1 is unclean, and its fencing has failed")
    assert all(name in "".join(lines) for name in NAMES[::2])
    assert (len(lines) <= 24, max(map(len, lines)) <= 80) == (True, True), "\n".join(lines)


@pytest.mark.parametrize("state", [{"is_maintenance": True}, {"is_online": False, "is_quorate": False}])
def test_what_has_no_known_cause_keeps_all_its_lines(state):
    lines = show(**state)
    assert lines[2].startswith("nodes")
    assert all(any(line.startswith(name) for line in lines) for name in NAMES)
