"""A guest whose definition only the cluster has (definition=cluster): no node has a file of it."""

from __future__ import annotations

import json

import pytest

from kvmha.host import Host
from tests.lab.conftest import Cluster

pytestmark = pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/features/guests/")

GUEST = "web3"
NODE = "n3"
FILE = f"/etc/kvmha/guests/{GUEST}.xml"
FOLDER = "/srv/kvmha-test"
DISK = f"{FOLDER}/{GUEST}.qcow2"
SNAPSHOT = f"{FOLDER}/{GUEST}.backup1"
ELEMENT = (
    "<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>"
    f"<source file='{DISK}'/><target dev='vda' bus='virtio'/></disk>"
)

CHANGE = """\
import json, sys
from kvmha.host import Host
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
name, params, xml = sys.argv[1], json.loads(sys.argv[2]), sys.stdin.read()
def edit(root):
    guest_definitions.write(root, {name: StoredDefinition(xml=xml, changed_by="root")} if xml else {})
    pairs = root.find(f".//primitive[@id='{name}']/instance_attributes")
    for pair in list(pairs):
        if pair.get("name") in params:
            pairs.remove(pair)
    for key, value in params.items():
        if value:
            pairs.append(pairs.makeelement("nvpair", {"id": f"{name}-{key}", "name": key, "value": value}))
cib.apply_edit(Host(), edit)
"""
SHOW = """\
import sys
from kvmha.host import Host
from kvmha.tools.pacemaker import guest_definitions
print(guest_definitions.query(Host(), timeout=10)[sys.argv[1]].xml)
"""


def change(cluster, xml, **params):
    """Write the cluster's definition of the guest, none for an empty one, and parameters of its resource."""
    cluster.run(NODE, "/usr/bin/python3", "-c", CHANGE, GUEST, json.dumps(params), given=xml)


def kill(cluster):
    """Kill the guest's QEMU, and wait until the cluster has started another; its own shutdown would take long."""
    before = cluster.qemu_pids(NODE, GUEST)
    cluster.run(NODE, "kill", "-KILL", *before)
    cluster.wait("the guest is started anew", lambda: set(cluster.qemu_pids(NODE, GUEST)) - set(before), limit=90)
    cluster.wait("the cluster is well", cluster.is_well)


@pytest.fixture(scope="module")
def definition(lab):
    """The definition of a guest that has a disk of its node; the cluster has it, and no node any more."""
    cluster = Cluster(lab, Host())
    xml = cluster.run(NODE, "cat", FILE).out
    for node in cluster.nodes:
        cluster.run(node, "mv", FILE, f"{FILE}.away")
    cluster.run(NODE, "mkdir", "-p", FOLDER)
    cluster.run(NODE, "qemu-img", "create", "-q", "-f", "qcow2", DISK, "16M")
    with_disk = xml.replace("</devices>", f"{ELEMENT}</devices>")
    change(cluster, with_disk, config="", domain=GUEST, definition="cluster")
    kill(cluster)
    yield xml
    for node in cluster.nodes:
        cluster.run(node, "mv", f"{FILE}.away", FILE)
    change(cluster, "", config=FILE, domain="", definition="")
    kill(cluster)
    cluster.run(NODE, "rm", "-rf", FOLDER)


@pytest.mark.slow(rare="an external snapshot that virsh makes past kvmha, and then a crash")
def test_after_a_snapshot_a_dead_guest_goes_on_from_its_last_data(definition, cluster):
    spec = f"vda,file={SNAPSHOT}"
    cluster.run(NODE, "virsh", "snapshot-create-as", GUEST, "b1", "--disk-only", "--no-metadata", "--diskspec", spec)
    cluster.wait(
        "the definition follows",
        lambda: SNAPSHOT in cluster.run("n1", "/usr/bin/python3", "-c", SHOW, GUEST).out,
        limit=30,
    )
    kill(cluster)
    assert SNAPSHOT in cluster.run(NODE, "virsh", "domblklist", GUEST).out


@pytest.mark.slow(rare="virsh edit on the node of a guest, and then its power cut")
def test_no_node_needs_a_file_and_none_uses_what_virsh_edit_left(definition, cluster):
    # From its next start on it has no disk, and can run on every node.
    change(cluster, definition)
    editor = "EDITOR=sed -i 's,</name>,</name><title>edited</title>,'"
    cluster.run(NODE, "env", editor, "virsh", "edit", GUEST)
    remedy = f"kvmha guest take {GUEST} keeps that"
    cluster.wait("the monitor tells it", lambda: remedy in cluster.run("n1", "crm_mon", "--one-shot").out, limit=30)
    cluster.lab.power(NODE, "off")
    others = [node for node in cluster.nodes if node != NODE]
    (node,) = cluster.wait(
        "it runs elsewhere", lambda: [node for node in others if cluster.qemu_pids(node, GUEST)], limit=90
    )
    assert "edited" not in cluster.run(node, "virsh", "dumpxml", GUEST).out
    undefine = ("virsh", "undefine", "--keep-nvram", GUEST)
    cluster.wait(
        "the edit is there after the boot, and dropped",
        lambda: cluster.lab.leader(NODE) and cluster.run(NODE, *undefine, ok=None).rc == 0,
    )
    cluster.wait("the cluster is well", cluster.is_well)
    before = cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))
    cluster.move(GUEST, NODE)
    assert cluster.boot_id(GUEST) == before
