"""The remedies of kvmha status, typed in the states that they are for."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.store.attributes import LAST_FENCING
from tests.lab import small_guests
from tests.lab.new_guests import QUICK, kvmha, remove_guests
from tests.lab.test_guest_commands import pids

pytestmark = pytest.mark.covers("kvmha/actions/status/", "kvmha/cli/", "kvmha/cluster/state/")


def points(cluster, node="n1"):
    """Return the points of the status by name; none while the cluster does not answer."""
    done = cluster.run(node, "kvmha", "status", "--json", ok=None, timeout=120)
    return {point["name"]: point for point in json.loads(done.out).get("points", ())} if done.out else {}


def wait_for_point(cluster, name, words):
    def find():
        point = points(cluster).get(name)
        return point if point and words in point["said"] else None

    return cluster.wait(f"status says {words}", find)


def type_remedy(cluster, point, answer="y"):
    """Type the last command of a remedy."""
    command = re.findall(r"(?:pcs|kvmha) [^;,()]*", point["remedy"])[-1]
    # Questions are asked only on a terminal.
    typed = ("script", "--quiet", "--return", "--command", command, "/dev/null")
    cluster.run("n1", *typed, timeout=240, given=f"{answer}\n")


@pytest.mark.parametrize(
    ("setting", "name", "words"),
    [
        ("pcs property set maintenance-mode=true", "management", "maintenance-mode is set"),
        *(
            pytest.param(*row, marks=pytest.mark.slow(rare="one more setting that was forgotten"))
            for row in (
                ("pcs resource unmanage web2", "management", "web2: not managed"),
                ("pcs stonith disable fence-n2", "fencing", "nothing can fence n2"),
                ("pcs resource meta web2 maintenance=true", "management", "web2: not managed"),
                ("pcs node maintenance n2", "management", "web2: not managed"),
                ("pcs property set stonith-enabled=false", "fencing", "off: "),
                ("pcs property set startup-fencing=false", "check", "startup-fencing"),
                ("pcs node standby n2", "nodes", "n2 is in standby"),
                ("pcs property set stop-all-resources=true", "management", "stop-all-resources is set"),
            )
        ),
    ],
)
def test_what_was_set_and_forgotten_is_named_and_its_remedy_ends_it(cluster, setting, name, words):
    cluster.run("n1", "sh", "-c", setting)
    type_remedy(cluster, wait_for_point(cluster, name, words))
    cluster.settled("n1")
    assert not [point for point in points(cluster).values() if words in point["said"] or point["level"] == "bad"]


def find_guest(cluster, name, node="n1"):
    status = json.loads(cluster.run(node, "kvmha", "status", "--json", ok=None, timeout=120).out)
    return next(guest for guest in status["guests"] if guest["name"] == name)


def test_a_paused_guest_is_called_so_and_is_no_failure(cluster):
    (node,) = cluster.settled("n1")["web2"]
    before = pids(cluster, "web2")
    assert kvmha(cluster, "n3", "guest", "pause", "web2").out == f"web2: paused on {node}\n"
    try:
        assert f"paused on {node}" in kvmha(cluster, "n1", "guest", "list").out
        cluster.wait("its monitor tells it", lambda: "web2 is paused" in cluster.run("n1", "crm_mon", "--one-shot").out)
        assert (find_guest(cluster, "web2")["state"], find_guest(cluster, "web2")["run_state"]) == ("running", "paused")
        assert "web2" not in points(cluster)["actions"]["guests"]
        assert kvmha(cluster, "n1", "guest", "resume", "web2").out == f"web2: running on {node}\n"
    finally:
        cluster.run(node, "virsh", "resume", "web2", ok=None)
        kvmha(cluster, "n1", "guest", "start", "web2")
    assert (find_guest(cluster, "web2")["run_state"], pids(cluster, "web2")) == ("running", before)


@pytest.mark.slow(guards=("status-second-copy", "status-silent-libvirt", "status-frozen-guest", "status-node-reports"))
def test_the_spare_nodes_and_the_guest_are_asked(cluster):
    definition = small_guests.diskless_definition("twin")
    cluster.lab.write_file("n1", "/root/twin.xml", definition)
    kvmha(cluster, "n1", "guest", "add", "/root/twin.xml", "prefers=n1", QUICK)
    try:
        (node,) = cluster.settled("n1")["twin"]
        spare, asker = (name for name in cluster.nodes if name != node)
        before = pids(cluster, "twin")
        assert points(cluster)["libvirt"]["said"] == "answers on n1, n2, n3"
        try:
            cluster.run(spare, "virsh", "create", "/dev/stdin", given=definition)
            assert f"on {spare}: virsh destroy twin" in points(cluster, asker)["actions"]["remedy"]
            assert 'kvmha_double_run{guest="twin"} 1.0' in cluster.run(spare, "kvmha", "metrics").out
        finally:
            cluster.run(spare, "virsh", "destroy", "twin", ok=None)
        try:
            cluster.run(spare, "systemctl", "kill", "--kill-who=main", "--signal=STOP", "libvirtd")
            assert points(cluster, node)["libvirt"]["said"].startswith(f"{spare}: libvirt")
            assert find_guest(cluster, "twin", node)["usual_s"] is None
        finally:
            cluster.run(spare, "systemctl", "kill", "--kill-who=main", "--signal=CONT", "libvirtd")
        pid = cluster.run(node, "cat", "/run/libvirt/qemu/twin.pid").out.strip()
        try:
            cluster.run(node, "kill", "-STOP", pid)
            cluster.wait("it is frozen", lambda: find_guest(cluster, "twin", asker)["run_state"] == "frozen")
        finally:
            cluster.run(node, "kill", "-CONT", pid)
        try:
            cluster.run(spare, "systemctl", "--quiet", "enable", "libvirt-guests.service")
            kvmha(cluster, spare, "cluster", "facts", "--publish")
            wait_for_point(cluster, "check", f"{spare}: libvirt-guests.service")
        finally:
            cluster.run(spare, "systemctl", "--quiet", "disable", "libvirt-guests.service")
            kvmha(cluster, spare, "cluster", "facts", "--publish")
        cluster.wait("the check has no error", lambda: points(cluster)["check"]["level"] == "well")
        assert pids(cluster, "twin") == before
    finally:
        remove_guests(cluster, "twin")


@pytest.mark.slow
def test_a_cold_start_with_a_dead_node_and_what_counts_as_a_proof_of_fencing(cluster):
    # The cluster remembers the fencings of earlier tests.
    began_at = int(cluster.host.wall_clock())
    cluster.run("n1", "pcs", "stonith", "fence", "n2", timeout=240)
    cluster.restore()
    cluster.run("n1", "kvmha", "fence", "prove", "--here", timeout=240)
    assert LAST_FENCING.place in cluster.run("n1", "cibadmin", "--query", "--scope=nodes").out
    # Its controller has no mains either.
    cluster.run("n1", "pcs", "stonith", "update", "fence-n3", "ip=10.77.9.99", timeout=120)
    try:
        cluster.host.sleep(5)
        for node in cluster.nodes:
            cluster.lab.power(node, "off")
        for node in ("n1", "n2"):
            cluster.lab.power(node, "on")
            cluster.lab.wait_booted(node)
        cause = wait_for_point(cluster, "nodes", "n3 is unclean, and its fencing has failed")
        seen = points(cluster)
        assert "web1: it waits until n3 is fenced" in seen["resources"]["said"]
        assert not [point for point in seen.values() if re.search("power-cycle|no place", str(point))]
        type_remedy(cluster, cause, "n3")
        cluster.wait("all guests run", lambda: all(cluster.guest_nodes().get(guest) for guest in cluster.guests))
        nodes = json.loads(cluster.run("n1", "kvmha", "status", "--json", ok=None, timeout=120).out)["nodes"]
        assert {node["name"]: (node["fenced_at"] or 0) >= began_at for node in nodes[1:]} == {"n2": True, "n3": False}
    finally:
        cluster.run("n1", "pcs", "stonith", "update", "fence-n3", f"ip={cluster.plan.node('n3').bmc}", ok=None)
        cluster.restore()
