"""kvmha disk on a cluster, from nodes that do not run the guest, while its Linux writes numbered records."""

from __future__ import annotations

import binascii
import concurrent.futures
import json
import re

import pytest

from kvmha.lab.guest import domain_xml
from kvmha.lab.guest_service import RECORD, record
from tests.lab.new_guests import FOLDER, QUICK, kvmha, pool, read_disks, run_killed  # noqa: F401
from tests.lab.small_guests import uuid_of

pytestmark = pytest.mark.covers("kvmha/features/guests/")

ADDRESS = "10.77.0.98"
OWN = f"{FOLDER}/own.img"

TELL = """\
import socket, sys
file = socket.create_connection((sys.argv[1], 7000), 5).makefile('rw')
print(file.readline(), end='')
for line in sys.argv[2:]:
    print(line, file=file, flush=True); print(file.readline(), end='', flush=True)
"""

KILLED_IN_SWITCH = """\
import os, sys
from kvmha.cli.main import main
from kvmha.tools.libvirt.disk_changes import DiskChanges

DiskChanges.pivot = lambda *_: os._exit(137)
sys.exit(main(sys.argv[1:]))
"""


class Writer:
    """A client that has the guest write records to vda while a command runs."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.written = 0
        self.boot = cluster.wait("the guest answers", lambda: re.findall(r"boot=\S+", self.tell()), limit=200)

    def tell(self, *lines):
        network = f"--net=/run/netns/{self.cluster.plan.netns}"
        argv = ("nsenter", network, "/usr/bin/python3", "-IS", "-c", TELL, ADDRESS, *lines)
        return self.cluster.host.run(*argv, timeout=60, ok=None).out

    def write(self):
        out = self.tell(*(f"write {self.written + number} a" for number in range(1, 6)))
        self.written += len(re.findall(r"wrote \d+", out))

    def during(self, call, *args, **more):
        with concurrent.futures.ThreadPoolExecutor(1) as executor:
            future = executor.submit(call, *args, **more)
            while not concurrent.futures.wait([future], timeout=0.5).done:
                self.write()
        self.write()
        return future.result()

    def check(self):
        """See that the guest was not restarted, and that the disk of its definition has all records."""
        assert re.findall(r"boot=\S+", self.tell()) == self.boot
        assert self.written
        source = list_disks(self.cluster)[0]["source"]
        script = 'qemu-img convert -U "$0" /run/seen.img; tail -c +513 /run/seen.img | head -c $1; rm /run/seen.img'
        seen = self.cluster.run("n1", "sh", "-c", script, source, str(self.written * RECORD)).out.encode()
        records = b"".join(record(number, "a") for number in range(1, self.written + 1))
        assert binascii.crc32(seen) == binascii.crc32(records)


def list_disks(cluster):
    return json.loads(kvmha(cluster, "n3", "disk", "list", "new1", "--json").out)


@pytest.fixture
def writer(cluster, pool):  # noqa: F811
    """The client of new1, which runs on n2 with a disk that was made by hand."""
    plan = cluster.plan.guests[0].replace(name="new1", uuid=uuid_of("new1"), address=ADDRESS, mac="52:54:00:77:00:98")
    kvm = "<domain type='kvm'" in cluster.run("n1", "cat", f"/etc/kvmha/guests/{cluster.guests[0]}.xml").out
    (pool / "new1.xml").write_text(domain_xml(plan, suite=cluster.plan.suite, kvm=kvm, disk=OWN, is_shared=True))
    (pool / "own.img").write_bytes(b"\1" * (64 << 20))
    kvmha(cluster, "n1", "guest", "add", f"{FOLDER}/new1.xml", "prefers=n2", QUICK)
    return Writer(cluster)


def test_disks_are_added_grown_moved_and_removed_under_a_guest_that_writes(cluster, writer):
    for node, line in (("n1", "add new1 1 GiB"), ("n3", "grow new1 vdb +1G"), ("n1", "move new1 vda nas")):
        writer.during(kvmha, cluster, node, "disk", *line.split())
    assert "new1-vdb is kept in nas for 7 days" in kvmha(cluster, "n3", "disk", "remove", "new1", "vdb").out
    writer.check()
    assert [(disk["name"], disk["size"], disk["state"]) for disk in list_disks(cluster)] == [
        ("new1-vda", 64 << 20, "in use"),
        ("new1-vdb", 2 << 30, "unused"),
    ]
    assert "vdb" not in cluster.run("n2", "virsh", "domblklist", "new1").out


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["gluster"], indirect=True)
def test_a_migration_ends_a_copy_and_the_agent_ends_the_switch_of_a_killed_command(cluster, writer):
    move = ("disk", "move", "new1", "vda", "nas")
    with concurrent.futures.ThreadPoolExecutor(1) as executor:
        slow = executor.submit(kvmha, cluster, "n1", *move, "--bandwidth", "1", code=1)
        cluster.wait("QEMU copies", lambda: "<mirror" in cluster.run("n2", "virsh", "dumpxml", "new1").out)
        cluster.run("n1", "crm_resource", "--move", "--resource", "new1", "--node", "n3")
        assert "the same command continues" in writer.during(slow.result).err
    cluster.wait("it has migrated", lambda: cluster.guest_nodes()["new1"] == ("n3",) and cluster.is_well())
    writer.check()
    killed = writer.during(cluster.run, "n1", "python3", "-c", KILLED_IN_SWITCH, *move, ok=None, timeout=300)
    assert killed.rc == 137, killed.err
    cluster.wait("it is resumed", lambda: "running" in cluster.run("n3", "virsh", "domstate", "new1").out)
    writer.write()
    writer.check()
    kvmha(cluster, "n2", *move)
    assert [disk.work for disk in read_disks(cluster)] == [""]


@pytest.mark.slow
def test_a_removal_continues_after_each_step(cluster, writer):
    kvmha(cluster, "n1", "disk", "add", "new1", "8M")
    remove = ("disk", "remove", "new1", "vdb")
    assert run_killed(cluster, "n1", 1, remove).rc == 137
    assert [(disk.work, disk.unused_since) for disk in read_disks(cluster)] == [("remove", 0)]
    cluster.run("n2", "virsh", "detach-disk", "new1", "vdb")
    assert list_disks(cluster)[1]["command"] == "kvmha disk remove new1 vdb"
    kvmha(cluster, "n3", *remove)
    writer.during(kvmha, cluster, "n3", *list_disks(cluster)[1]["command"].split()[1:])
    assert "vdb" in cluster.run("n2", "virsh", "domblklist", "new1").out
    writer.check()
