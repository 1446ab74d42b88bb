"""A guest's UEFI variables and TPM follow it without shared storage; its disk is in a folder that the nodes share."""

from __future__ import annotations

import os

import pytest

from kvmha.firmware import paths
from kvmha.lab.guest import CONFIG_FOLDER, domain_xml
from kvmha.store.files import FIRMWARE_COPIES
from tests.lab.cluster_backups import backups_of
from tests.lab.drbd import tpm
from tests.lab.shared_folder import share

pytestmark = pytest.mark.covers("kvmha/firmware/")

GUEST = "web1"
STORAGE = "/srv/firmware-test"
CONFIG = f"{CONFIG_FOLDER}/{GUEST}.xml"


@pytest.fixture
def define(cluster, tmp_path):
    """What gives the first guest UEFI, a TPM and a disk, and starts it so on n1."""
    plain = cluster.run("n1", "cat", CONFIG).out
    planned = cluster.plan.guest(GUEST).replace(is_uefi=True)
    for node in cluster.nodes:
        share(tmp_path, cluster.lab.leader(node), STORAGE)

    def write(xml):
        set_role(cluster, "Stopped")
        for node in cluster.nodes:
            cluster.lab.write_file(node, CONFIG, xml)

    def start(disk=f"{STORAGE}/disk.img"):
        cluster.run("n1", "sh", "-c", 'mkdir -p "${0%/*}" && truncate --size=8M "$0"', disk)
        write(domain_xml(planned, suite=cluster.plan.suite, kvm="type='kvm'" in plain, disk=disk))
        start_on(cluster, "n1")

    yield start
    write(plain)
    for node in cluster.nodes:
        cluster.run(node, "sh", "-c", f"umount {STORAGE}; rm -rf /srv/own {FIRMWARE_COPIES.path} {paths.TPM_FOLDER}/*")
        cluster.run(node, "sh", "-c", f"rm -f {paths.NVRAM_FOLDER}/*")
    cluster.run("n1", "cibadmin", "--delete", "--xml-text", "<cluster_property_set id='kvmha-firmware'/>")
    set_role(cluster, "Started")


def set_role(cluster, role):
    cluster.run("n1", "crm_resource", "--resource", GUEST, "--meta", "--set-parameter", "target-role", "-v", role)
    cluster.wait(f"{GUEST} is {role}", lambda: bool(cluster.guest_nodes()[GUEST]) == (role == "Started"))
    cluster.settled("n1")


def start_on(cluster, node):
    cluster.run(node, "crm_resource", "--move", "--resource", GUEST, "--node", node)
    set_role(cluster, "Started")
    cluster.run(node, "crm_resource", "--clear", "--resource", GUEST)
    assert cluster.settled()[GUEST] == (node,)
    cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))


def kvmha(cluster, node, *words, ok=(0,)):
    return cluster.run(node, "kvmha", *words, ok=ok, timeout=300)


@pytest.mark.slow(rare="a TPM that is restored from a backup, for a guest that has changed its node since")
def test_the_tpm_follows_through_stop_start_backup_and_restore(cluster, define):
    define()
    backed_up = os.urandom(tpm.SIZE)
    later = os.urandom(tpm.SIZE)
    tpm.write_secret(cluster, backed_up)
    with backups_of(cluster, GUEST, "n1", repository=f"{STORAGE}/repository"):
        kvmha(cluster, "n1", "backup", "run", GUEST)
        # In the last moment before its stop, and so before any monitor has seen it.
        tpm.write_secret(cluster, later)
        set_role(cluster, "Stopped")
        start_on(cluster, "n2")
        assert tpm.read_secret(cluster) == later
        everywhere = "UEFI variables and TPM of 1 guest are on all their nodes"
        cluster.wait(everywhere, lambda: everywhere in kvmha(cluster, "n3", "status", "--json", ok=None).out)
        set_role(cluster, "Stopped")
        assert (
            "UEFI variables and TPM restored"
            in kvmha(cluster, "n1", "backup", "restore", GUEST, "--confirm", GUEST).out
        )

        # A node on which it has never run backs the stopped guest up whole.
        kvmha(cluster, "n3", "backup", "run", GUEST)
        kvmha(cluster, "n3", "backup", "restore", GUEST, "--as", f"{STORAGE}/out")
        assert {"nvram", "tpm2-00.permall"} <= set(cluster.run("n3", "ls", f"{STORAGE}/out").out.split())
        assert (
            backed_up.hex() in cluster.run("n3", "sh", "-c", f"od -An -v -tx1 {STORAGE}/out/tpm2* | tr -d ' \\n'").out
        )
    start_on(cluster, "n2")
    assert tpm.read_secret(cluster) == backed_up
    everything = cluster.run("n2", "sh", "-c", "cibadmin --query; journalctl --output=cat").out
    assert backed_up.hex() not in everything
    assert cluster.run("n3", "find", FIRMWARE_COPIES.path, "-type", "f", "-not", "-perm", "600").out == ""


@pytest.mark.slow
def test_the_tpm_follows_a_guest_that_takes_its_disks_along(cluster, define):
    define("/srv/own/disk.img")
    secret = os.urandom(tpm.SIZE)
    tpm.write_secret(cluster, secret)
    kvmha(cluster, "n1", "migrate", GUEST, "n2", "--copy-disks")
    cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))
    assert (cluster.settled()[GUEST], tpm.read_secret(cluster)) == (("n2",), secret)


@pytest.mark.slow
def test_a_node_that_can_get_no_copy_makes_no_tpm(cluster, define):
    define()
    set_role(cluster, "Stopped")
    cluster.run("n3", "rm", "-r", FIRMWARE_COPIES.path)
    done = cluster.agent(
        "n3", "VirtualDomain", "start", instance=GUEST, config=CONFIG, remoteuri="qemu+tls://%n:1/system"
    )
    assert (done.rc, "no copy of its UEFI variables and TPM on this node (start n1, n2)" in done.err) == (1, True)
    assert cluster.run("n3", "find", paths.TPM_FOLDER, "-type", "f", ok=None).out == ""
