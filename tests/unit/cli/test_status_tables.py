"""The status on a terminal of 80 by 24."""

from __future__ import annotations

import pytest
from rich.console import Console

from kvmha.cli.monitoring.status_tables import render_status
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, NodeFenceDevice, Resource
from kvmha.policy.guests.firmware_copies import FirmwareRecord
from kvmha.policy.protection import judge_protection
from kvmha.policy.protection.causes import diagnose

NODES = ("n1", "n2", "n3")
NAMES = [f"service{number:02}" for number in range(30)]


def show(*, is_quorate=True, firmware=None, **state):
    """Return the lines for thirty guests on two of three nodes, with n1 in this state."""
    nodes = [Node(name=name, fencing=(NodeFenceDevice(name=f"fence-{name}", agent="x"),)) for name in NODES]
    guests = (
        Resource(name=name, agent="ocf:kvmha:VirtualDomain", kind=GUEST, nodes=(f"n{1 + number % 2}",))
        for number, name in enumerate(NAMES)
    )
    snapshot = ClusterSnapshot(
        is_quorate=is_quorate,
        nodes=(nodes[0].replace(**state), *nodes[1:]),
        resources=tuple(guest.replace(firmware=firmware) for guest in guests),
    )
    status = diagnose(judge_protection(snapshot, now=100.0), snapshot, (), {}, "n2")
    console = Console(width=80)
    with console.capture() as capture:
        console.print(render_status(snapshot, status, taken_at="03:00:00", width=80))
    return capture.get().splitlines()


def test_the_cause_and_all_guests_in_trouble_fit_beside_thirty_guests():
    lines = show(is_online=False, is_unclean=True, has_failed_fencing=True)
    assert lines[2].startswith("n1 is unclean, and its fencing has failed")
    assert all(name in "".join(lines) for name in NAMES[::2])
    assert (len(lines) <= 24, max(map(len, lines)) <= 80) == (True, True), "\n".join(lines)


def test_without_quorum_the_cause_blames_no_host_and_fits_too():
    lines = show(is_online=False, is_unclean=True, is_quorate=False)
    assert lines[2:4] == ["no quorum: n2 and n3 do not see n1", "    n1 may be down, or only cut off"]
    assert not any(line.startswith(("nodes", "quorum", "resources")) for line in lines)
    assert (len(lines) <= 24, max(map(len, lines)) <= 80) == (True, True), "\n".join(lines)


@pytest.mark.parametrize(
    ("state", "copies", "has_line"),
    [
        ({"is_online": False}, {"n2": 9, "n3": 9}, False),
        ({"is_online": False}, {"n2": 9}, True),
        ({"is_standby": True}, {"n2": 9, "n3": 9}, True),
    ],
)
def test_an_old_copy_of_firmware_is_a_symptom_only_on_a_host_that_is_off(state, copies, has_line):
    lines = show(firmware=FirmwareRecord(uuid="1", generation=9, copies=copies), **state)
    assert any(line.startswith("firmware") for line in lines) == has_line


def test_what_has_no_known_cause_keeps_all_its_lines():
    lines = show(is_maintenance=True)
    assert lines[2].startswith("nodes")
    assert all(any(line.startswith(name) for line in lines) for name in NAMES)
