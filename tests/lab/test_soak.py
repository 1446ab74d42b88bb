"""Half an hour of stress on all nodes at a time: the templates' times take nobody for dead who is only busy."""

from __future__ import annotations

import os
from collections import Counter

import pytest

from kvmha.host import Host
from kvmha.lab.plan import make_plan
from tests.lab.conftest import Cluster
from tests.lab.node_logs import collect_logs
from tests.lab.story_lab import StoryLab

MINUTES = float(os.environ.get("KVMHA_SOAK_MINUTES", "30"))

pytestmark = [
    pytest.mark.slow,
    pytest.mark.soak,
    pytest.mark.timeout(MINUTES * 60 + 900),
    pytest.mark.covers("kvmha/cluster/description/"),
]

# Processors, memory, disk and system calls, each more than a node has; the nodes share the machine's processors, so
# that every node is stressed by the others as well.
STRESS = (
    "stress-ng", "--cpu", "4", "--vm", "2", "--vm-bytes", "128m", "--hdd", "2", "--hdd-bytes", "64m", "--fork", "2",
    "--temp-path", "/var/tmp", "--timeout", "0",
)  # fmt: skip

# As many datagrams as it can send to the address of another node on the link that carries corosync.
FLOOD = """
import socket, sys, time
mouth = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
while True:
    try:
        mouth.sendto(bytes(1400), (sys.argv[1], 9))
    except OSError:
        time.sleep(0.01)
"""


UNITS = ("soak-stress", "soak-flood")


def fencings(cluster):
    """Return how often each node was fenced, as the cluster remembers."""
    status = cluster.wait("a node answers", cluster.status)
    return Counter(event.target for event in status.fencings)


def boots(cluster):
    """Return the boot of every guest, as soon as all of them answer."""
    return cluster.wait(
        "every guest answers",
        lambda: all(found := [cluster.boot_id(guest) for guest in cluster.guests]) and found,
    )


def lost_tokens(cluster, since, nodes):
    """Return what corosync said on these nodes of tokens that did not come, and of other members, by node."""
    found = {}
    for node in nodes:
        said = cluster.run(
            node, "journalctl", "--since", f"@{since:.0f}", "--identifier=corosync", "--no-pager", "--output=cat"
        ).out
        found[node] = [line for line in said.splitlines() if "processor failed" in line or "membership" in line]
    return found


@pytest.fixture
def cluster():
    """A lab of its own: that of the session has a longer token than the templates."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    lab = StoryLab(Host(), make_plan(f"soak-{os.getpid()}", suite=os.environ.get("KVMHA_TEST_SUITE", "bookworm")))
    try:
        lab.up(lambda _phase, _text: None)
        yield Cluster(lab, lab.host)
    finally:
        collect_logs(lab, "build/lab/soak")
        lab.down()


def test_stress_on_all_nodes_fences_nobody_and_loses_no_token(cluster):
    seconds = MINUTES * 60
    lab = cluster.lab
    before = {"fencings": fencings(cluster), "boots": boots(cluster), "places": cluster.settled()}
    since = cluster.host.wall_clock()
    try:
        for node, other in zip(lab.plan.nodes, (*lab.plan.nodes[1:], lab.plan.nodes[0])):
            # Nobody ends either of them but this test: one that fails leaves the nodes idle, which is no soak.
            flood = ("/usr/bin/python3", "-c", FLOOD, other.addresses[0])
            for unit, argv in ((UNITS[0], STRESS), (UNITS[1], flood)):
                cluster.run(node.name, "systemd-run", "--collect", f"--unit={unit}", *argv)
        until = cluster.host.now() + seconds
        while cluster.host.now() < until:
            cluster.host.sleep(min(10.0, max(until - cluster.host.now(), 0.0)))
            assert fencings(cluster) == before["fencings"], "somebody was fenced"
        for node in cluster.nodes:
            assert cluster.run(node, "systemctl", "is-active", *UNITS, ok=None).out.split() == ["active", "active"], (
                node
            )
    finally:
        for node in cluster.nodes:
            cluster.run(node, "systemctl", "stop", *UNITS, ok=None)
    assert lost_tokens(cluster, since, cluster.nodes) == {node: [] for node in cluster.nodes}
    cluster.wait("the cluster is well", cluster.is_well)
    assert cluster.settled() == before["places"]
    assert boots(cluster) == before["boots"]

    # What found nothing in all that time finds a node that is really lost.
    lab.power("n3", "off")
    cluster.wait("n3 was fenced", lambda: fencings(cluster) - before["fencings"] == Counter(["n3"]))
    assert all(lost_tokens(cluster, since, ("n1", "n2")).values())
    cluster.wait("the cluster is well", cluster.is_well)
    assert boots(cluster) != before["boots"]
