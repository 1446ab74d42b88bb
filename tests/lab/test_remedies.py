"""The remedies of kvmha status, typed in the states that they are for."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.policy import fencing_proof


def points(cluster, node="n1"):
    """Return the points of the status by name; none while the cluster does not answer."""
    done = cluster.run(node, "kvmha", "status", "--json", ok=None, timeout=120)
    return {point["name"]: point for point in json.loads(done.out)["points"]} if done.out else {}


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


@pytest.mark.slow
def test_a_cold_start_with_a_dead_node_and_what_counts_as_a_proof_of_fencing(cluster):
    cluster.run("n1", "pcs", "stonith", "fence", "n2", timeout=240)
    cluster.restore()
    cluster.run("n1", "kvmha", "fence", "prove", "--here", timeout=240)
    assert fencing_proof.FENCED_ATTRIBUTE in cluster.run("n1", "cibadmin", "--query", "--scope=nodes").out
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
        assert {node["name"]: node["fenced_at"] is not None for node in nodes[1:]} == {"n2": True, "n3": False}
    finally:
        cluster.run("n1", "pcs", "stonith", "update", "fence-n3", f"ip={cluster.plan.node('n3').bmc}", ok=None)
        cluster.restore()
