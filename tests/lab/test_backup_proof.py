"""A guest that boots from its disk is started from its backups, beside itself, and gives way to the cluster."""

from __future__ import annotations

import contextlib
import json
import re
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from kvmha.host import Host
from tests.contract.test_backup_proof import WRITER
from tests.lab.cluster_backups import backups_of, restart_guest
from tests.lab.conftest import Cluster
from tests.lab.story_lab import note_time

GUEST = "web3"
NODE = "n3"
OTHER = "n1"
FILE = f"/etc/kvmha/guests/{GUEST}.xml"
FOLDER = "/srv/kvmha-test"
DISK = (
    "<disk type='file' device='disk'><driver name='qemu' type='raw'/>"
    f"<source file='{FOLDER}/{GUEST}.img'/><target dev='vda' bus='virtio'/></disk>"
)
PROOF = "[-]name guest=web3-proof"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.covers(
        "kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/actions/sandbox/", "kvmha/features/backup/"
    ),
]


def write_boot_sector(cluster, code):
    text = code.ljust(510, b"\0").hex() + "55aa"
    program = "import sys; file = open(sys.argv[1], 'r+b'); file.write(bytes.fromhex(sys.argv[2]))"
    cluster.run(NODE, "/usr/bin/python3", "-c", program, f"{FOLDER}/{GUEST}.img", text)


def define_guest(cluster, xml):
    cluster.run(NODE, "sh", "-c", f"cat > {FILE}", given=xml)
    restart_guest(cluster, GUEST, NODE)


@contextlib.contextmanager
def backed_up_guest(lab, change_definition, **how):
    """Give the guest a disk, and a repository on another node."""
    cluster = Cluster(lab, Host())
    xml = cluster.run(NODE, "cat", FILE).out
    cluster.run(NODE, "mkdir", "-p", FOLDER)
    cluster.run(NODE, "truncate", "--size", "16M", f"{FOLDER}/{GUEST}.img")
    write_boot_sector(cluster, WRITER)
    define_guest(cluster, change_definition(xml).replace("</devices>", f"{DISK}</devices>"))
    with (
        backups_of(cluster, GUEST, NODE, repository=f"sftp:root@{OTHER}:{FOLDER}", **how),
    ):
        yield cluster
        cluster.restore()
    define_guest(cluster, xml)
    for node in (NODE, OTHER):
        cluster.run(node, "rm", "-rf", FOLDER)


@pytest.fixture(scope="module")
def backups(lab):
    """A guest that starts from its boot sector."""
    with backed_up_guest(lab, lambda xml: re.sub(r"<(kernel|initrd|cmdline)>.*</\1>", "", xml)) as cluster:
        yield cluster


def status(cluster):
    return json.loads(cluster.run(NODE, "kvmha", "backup", "status", "--json", ok=(0, 1)).out)["guests"][0]


def is_proving(cluster, node):
    return cluster.run(node, "pgrep", "--full", PROOF, ok=(0, 1)).rc == 0


def test_the_service_of_the_second_guest_answers_and_clients_keep_the_first(lab, cluster):
    """Before the others, whose guest has no Linux."""
    address = next(guest.address for guest in lab.plan.guests if guest.name == GUEST)
    probe = f"tcp://{address}:7000"
    with backed_up_guest(lab, lambda xml: xml, probe=probe):
        cluster.run(NODE, "kvmha", "backup", "run", GUEST, timeout=300)
        boot = cluster.boot_id(GUEST)
        for node in (NODE, OTHER):
            with ThreadPoolExecutor() as pool:
                proof = pool.submit(cluster.run, node, "kvmha", "backup", "prove", GUEST, timeout=600)
                boots = set()
                while not wait([proof], timeout=0.2).done:
                    boots.add(cluster.boot_id(GUEST))
            assert f"its service {probe} answered after" in proof.result().out
            assert boots == {boot}
            assert "proof" not in cluster.run(node, "ip", "link").out
        assert status(cluster)["proof"]["service"] == probe


def test_a_good_backup_passes_and_one_without_its_boot_sector_is_found(backups, cluster):
    cluster.run(NODE, "kvmha", "backup", "run", GUEST, timeout=300)
    done = cluster.run(OTHER, "kvmha", "backup", "prove", GUEST, timeout=600)
    assert f"{GUEST}: booted from backup {status(cluster)['last']['id']}" in done.out
    write_boot_sector(cluster, b"")
    cluster.run(NODE, "kvmha", "backup", "run", GUEST, timeout=300)
    done = cluster.run(NODE, "kvmha", "backup", "prove", GUEST, timeout=600, ok=(1,))
    write_boot_sector(cluster, WRITER)
    assert f"{GUEST}: did not start from backup {status(cluster)['last']['id']}: no system started" in done.out
    assert not status(cluster)["is_well"]
    assert not any(is_proving(cluster, node) for node in cluster.nodes)


def begin_proof(cluster, node):
    """Start the guest from its backup without waiting; it does not boot, and so runs on for minutes."""
    write_boot_sector(cluster, b"")
    cluster.run(NODE, "kvmha", "backup", "run", GUEST, timeout=300)
    write_boot_sector(cluster, WRITER)
    script = f"setsid kvmha backup prove {GUEST} > /run/proof.log 2>&1 < /dev/null &"
    cluster.run(node, "sh", "-c", script)
    cluster.wait("the guest is started from its backup", lambda: is_proving(cluster, node), limit=120)


def time_until_it_is_over(cluster, node, condition):
    """Return how many seconds the proof outlives the moment at which a condition holds."""
    cluster.wait("the cluster needs the node", condition, limit=120)
    begun = cluster.host.now()
    cluster.wait("the proof is over", lambda: not is_proving(cluster, node), limit=60)
    return cluster.host.now() - begun


def test_a_move_ends_a_proof(backups, cluster):
    begin_proof(cluster, NODE)
    cluster.run(OTHER, "sh", "-c", "setsid kvmha migrate web1 n2 > /run/move.log 2>&1 < /dev/null &")
    query = ("cibadmin", "--query", "--scope", "constraints")
    took = time_until_it_is_over(cluster, NODE, lambda: "kvmha-move-web1" in cluster.run(OTHER, *query).out)
    cluster.wait("web1 has moved", lambda: cluster.guest_nodes()["web1"] == ("n2",))
    reason = "guests are being moved"
    cluster.wait("the proof says so", lambda: reason in cluster.run(NODE, "cat", "/run/proof.log").out)
    note_time("the end of the proof", took, 2)


def test_a_failover_ends_a_proof(backups, cluster):
    begin_proof(cluster, NODE)
    cluster.run("n2", "crm_resource", "--ban", "--resource", "web2", "--node", OTHER)
    cluster.lab.power("n2", "off")
    claim = "/run/kvmha/claims/web2"
    took = time_until_it_is_over(cluster, NODE, lambda: cluster.run(NODE, "test", "-e", claim, ok=(0, 1)).rc == 0)
    cluster.wait("web2 runs here", lambda: cluster.guest_nodes(NODE)["web2"] == (NODE,))
    note_time("the end of the proof", took, 2)
