"""Guests whose definitions the cluster keeps, as an administrator adds, changes and removes them."""

from __future__ import annotations

import json
import re

import pytest

pytestmark = pytest.mark.covers("kvmha/actions/admission/", "kvmha/actions/guest_config/", "kvmha/features/guests/")

NEW = "shop1"


def kvmha(cluster, node, *argv, ok=(0,), given=""):
    return cluster.run(node, "kvmha", "guest", *argv, timeout=300, ok=ok, given=given)


def new_definition(cluster):
    """Return the definition of a guest that no node has, without what libvirt would invent."""
    model = cluster.plan.guests[0]
    xml = cluster.run("n1", "cat", f"/etc/kvmha/guests/{model.name}.xml").out
    for line in (f"  <uuid>{model.uuid}</uuid>\n", f"      <mac address='{model.mac}'/>\n"):
        assert line in xml
        xml = xml.replace(line, "")
    xml = re.sub("machine='[^']*'", "machine='pc'", xml)
    return xml.replace(f"<name>{model.name}<", f"<name>{NEW}<").replace(f"{model.address}/", "10.77.0.99/")


def pids(cluster, name):
    """Return the QEMU processes of a guest, by node."""
    found = {}
    for node in cluster.nodes:
        if cluster.lab.leader(node):
            out = cluster.run(node, "pgrep", "--full", f"[-]name guest={name},", ok=(0, 1)).out.split()
            found |= {node: out} if out else {}
    return found


def started_on(cluster, node):
    """Return where the new guest has started, as one node sees it."""
    guest = cluster.status(node).resource(NEW)
    return set() if guest.pending or guest.role != "Started" else set(guest.nodes)


@pytest.fixture
def added(cluster):
    """A guest that was added from a file on n1, and is removed afterwards."""
    cluster.run("n1", "sh", "-c", "cat > /root/shop1.xml", given=new_definition(cluster))
    done = kvmha(cluster, "n1", "add", "/root/shop1.xml", "prefers=n2", "--json")
    yield json.loads(done.out)
    if NEW in cluster.guest_nodes():
        kvmha(cluster, "n1", "remove", NEW, "--confirm", NEW)


@pytest.mark.slow(rare="a power cut between a change of a definition and the next start")
def test_a_guest_survives_the_node_that_it_was_added_on(cluster, added):
    assert (added["result"], added["node"], len(added["completed"])) == ("added", "n2", 3)
    kvmha(cluster, "n3", "set", NEW, "vcpu=2")
    cluster.lab.power("n2", "off")
    try:
        (node,) = cluster.wait("the guest runs elsewhere", lambda: started_on(cluster, "n1") - {"n2"})
        assert cluster.run(node, "virsh", "vcpucount", NEW, "--live", "--maximum").out.strip() == "2"
    finally:
        cluster.restore()


def test_a_domain_of_libvirt_is_taken_over_while_it_runs(cluster):
    cluster.run("n1", "virsh", "define", "/dev/stdin", given=new_definition(cluster))
    cluster.run("n1", "virsh", "start", NEW)
    before = pids(cluster, NEW)
    assert list(before) == ["n1"]
    kvmha(cluster, "n1", "add", NEW)
    assert pids(cluster, NEW) == before
    assert not cluster.run("n1", "ls", "/etc/libvirt/qemu").out.count(f"{NEW}.xml")
    removed = json.loads(kvmha(cluster, "n3", "remove", NEW, "--confirm", NEW, "--json").out)
    assert pids(cluster, NEW) == {}
    assert "<uuid>" in cluster.run("n3", "cat", removed["definition"]).out


@pytest.mark.slow(rare="a definition that moves from a file into the cluster and back")
def test_a_guest_of_before_moves_into_the_cluster_and_back(cluster):
    name = cluster.guests[0]
    before = pids(cluster, name)
    path = f"/etc/kvmha/guests/{name}.xml"
    assert "the same process" in kvmha(cluster, *before, "add", name).out
    kvmha(cluster, *before, "add", name, "--config", path)
    assert pids(cluster, name) == before
    cluster.wait("the cluster is well", cluster.is_well)
