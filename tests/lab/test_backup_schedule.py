"""Backups that the timer's service makes, and what every node knows of them."""

from __future__ import annotations

import json

import pytest

from kvmha.host import Host
from tests.lab.cluster_backups import backups_of, restart_guest
from tests.lab.conftest import Cluster

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/actions/sandbox/", "kvmha/features/backup/"
)

GUEST = "web3"
NODE = "n3"
OTHER = "n1"
FILE = f"/etc/kvmha/guests/{GUEST}.xml"
FOLDER = "/srv/kvmha-test"
DISK = (
    "<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>"
    f"<source file='{FOLDER}/{GUEST}.qcow2'/><target dev='vda' bus='virtio'/></disk>"
)
CHANNEL = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"


@pytest.fixture(scope="module")
def backups(lab):
    """A guest with a disk and an agent, and the settings for its backups in the cluster."""
    cluster = Cluster(lab, Host())
    xml = cluster.run(NODE, "cat", FILE).out
    cluster.run(NODE, "mkdir", "-p", FOLDER)
    cluster.run(NODE, "qemu-img", "create", "-q", "-f", "qcow2", f"{FOLDER}/{GUEST}.qcow2", "16M")
    cluster.run(NODE, "sh", "-c", f"cat > {FILE}", given=xml.replace("</devices>", f"{DISK}{CHANNEL}</devices>"))
    restart_guest(cluster, GUEST, NODE)
    with backups_of(cluster, GUEST, NODE, repository=f"{FOLDER}/repository"):
        yield cluster
    cluster.run(NODE, "sh", "-c", f"cat > {FILE}", given=xml)
    restart_guest(cluster, GUEST, NODE)
    cluster.run(NODE, "rm", "-rf", FOLDER)


def status(cluster, node):
    done = cluster.run(node, "kvmha", "backup", "status", "--json", ok=(0, 1))
    return done.rc, json.loads(done.out)


def test_the_service_backs_up_the_guests_of_its_node_and_every_node_knows(backups, cluster):
    code, before = status(cluster, OTHER)
    assert code == 1
    assert [(guest["guest"], guest["node"], guest["is_missing"]) for guest in before["guests"]] == [(GUEST, NODE, True)]
    cluster.run(OTHER, "systemctl", "start", "kvmha-backup.service", timeout=120)
    assert status(cluster, OTHER)[1]["guests"][0]["is_missing"], "the guest runs elsewhere"
    cluster.run(NODE, "systemctl", "start", "kvmha-backup.service", timeout=600)
    code, after = status(cluster, NODE)
    assert (code, after["repository_error"]) == (0, "")
    (guest,) = after["guests"]
    assert (guest["last"]["node"], guest["is_overdue"], guest["running_since"]) == (NODE, False, None)
    assert (guest["proof"]["state"], guest["proof"]["id"]) == ("answers", guest["last"]["id"]), "it was started from it"
    assert len(json.loads(cluster.run(NODE, "kvmha", "backup", "list", GUEST, "--json").out)) == 1
    # The repository is a folder of one node: the other ones have what the cluster knows.
    code, elsewhere = status(cluster, OTHER)
    assert code == 1
    assert "no repository" in elsewhere["repository_error"]
    assert elsewhere["guests"][0]["last"]["id"] == guest["last"]["id"]
    points = json.loads(cluster.run(OTHER, "kvmha", "status", "--json", ok=(0, 1)).out)["points"]
    assert [point["level"] for point in points if point["name"] == "backup"] == ["well"]


def test_a_service_with_nothing_to_do_makes_no_second_backup(backups, cluster):
    cluster.run(NODE, "systemctl", "start", "kvmha-backup.service", timeout=120)
    assert len(json.loads(cluster.run(NODE, "kvmha", "backup", "list", GUEST, "--json").out)) == 1
