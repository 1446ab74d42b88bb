"""Real guests whose service fails or whose storage is full: they keep their QEMU unless a restart can help."""

from __future__ import annotations

import json

import pytest

from kvmha.lab.guest import domain_xml
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import node_status
from tests.lab import small_guests
from tests.lab.test_guest_commands import kvmha, pids

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/")

SITE = "site1"
FRONT = "front1"
BOOKS = "books1"
DATABASE = "web2"
ADDRESSES = {SITE: "10.77.0.97", BOOKS: "10.77.0.98"}
STORAGE = "/run/kvmha-test-full"
BOOT_S = 90
FULL_S = 300

CHECKS = ("service.interval=10", "service.timeout=10", f"options.boot_timeout={BOOT_S}")

# QEMU drops what a busy guest has not read when the console is closed, so the shell's answer is awaited.
TYPE = """\
import libvirt, sys
connection = libvirt.open("qemu:///system")
stream = connection.newStream(0)
connection.lookupByName(sys.argv[1]).openConsole(None, stream, libvirt.VIR_DOMAIN_CONSOLE_FORCE)
stream.send(("echo taken$((1 + 1)); /bin/busybox sleep 1; " + sys.argv[2] + "\\n").encode())
heard = b""
while b"taken2" not in heard:
    heard += stream.recv(4096)
stream.abort()
"""


def add(cluster, node, name, *fields, disk=""):
    xml = small_guests.diskless_definition(name)
    if name in ADDRESSES:
        kvm = "<domain type='kvm'" in cluster.run(node, "cat", f"/etc/kvmha/guests/{DATABASE}.xml").out
        plan = cluster.plan.guest(DATABASE).replace(
            name=name,
            uuid=small_guests.uuid_of(name),
            address=ADDRESSES[name],
            mac=f"52:54:00:77:00:{ADDRESSES[name][-2:]}",
        )
        xml = domain_xml(plan, suite=cluster.plan.suite, kvm=kvm, disk=disk)
    cluster.run(node, "tee", "/root/needless.xml", given=xml)
    kvmha(cluster, node, "add", "/root/needless.xml", "options.force_stop=true", *fields, "--override")
    cluster.run(node, "rm", "/root/needless.xml")
    if name in ADDRESSES:
        cluster.wait(f"{name} answers", lambda: answers(cluster, name))


def answers(cluster, name):
    return cluster.run("n1", "timeout", "2", "bash", "-c", f": < /dev/tcp/{ADDRESSES[name]}/7000", ok=None).rc == 0


def type_in(cluster, name, *commands):
    """Type commands of busybox at a guest's console."""
    (node,) = pids(cluster, name)
    line = "; ".join(f"/bin/busybox {command}" for command in commands)
    cluster.run(node, "/usr/bin/python3", "-c", TYPE, name, line)


def remark(cluster, name):
    """Return what the guest's monitor has last had to say, unless that is over."""
    root = cib.parse_tree(cluster.run("n1", *cib.query_argv()).out)
    return " ".join(each.reason for each in node_status.failed_operations(root) if each.resource == name)


def wait_for_remark(cluster, name, words):
    """Wait for a remark; it may be over before it is seen."""
    query = ("cibadmin", "--query", "--xpath", f"//lrm_rsc_op[@id='{name}_last_failure_0']")
    cluster.wait(f"{name}: {words}", lambda: words in cluster.run("n1", *query, ok=None).out, limit=90)


def wait_until_well(cluster, name):
    cluster.wait(f"{name} is well", lambda: not remark(cluster, name), limit=120)


def wait_out_boot(cluster, node, name):
    """Wait until nothing in libvirt's status file can be taken for a boot."""
    age = f"echo $(($(date +%s) - $(stat -c %Y /run/libvirt/qemu/{name}.xml)))"
    cluster.wait(f"{name} has booted", lambda: int(cluster.run(node, "sh", "-c", age).out) > BOOT_S, limit=2 * BOOT_S)


@pytest.fixture
def guests(cluster):
    try:
        yield
    finally:
        cluster.bring_nodes_back()
        for name in sorted(cluster.guest_nodes("n1").keys() & {SITE, FRONT, BOOKS}):
            kvmha(cluster, "n1", "remove", name, "--confirm", name)
        cluster.run("n3", "sh", "-c", f"umount {STORAGE}; rmdir {STORAGE}", ok=None)
        cluster.restore()


@pytest.mark.slow(guards=("service-run-of-failures", "service-reboot", "service-after", "storage-full"))
@pytest.mark.timeout(1800)
@pytest.mark.usefixtures("guests")
def test_healthy_guests_keep_their_qemu(cluster):
    make = f"mkdir -p {STORAGE} && mount -t tmpfs -o size=4M tmpfs {STORAGE} && truncate -s 32M {STORAGE}/disk"
    cluster.run("n3", "sh", "-c", make)
    add(cluster, "n3", BOOKS, "nodes=n3", disk=f"{STORAGE}/disk")
    type_in(cluster, BOOKS, "dd if=/dev/zero of=/dev/vda bs=1M count=16 conv=fsync")
    wait_for_remark(cluster, BOOKS, f"{BOOKS} is paused: its storage {STORAGE} (tmpfs) is full")
    full_at = cluster.host.now()
    # The service of front1 is away whenever its database is.
    database = f"service.probe=tcp://{cluster.plan.guest(DATABASE).address}:7000"
    add(cluster, "n1", FRONT, "prefers=n1", database, f"after={DATABASE}", *CHECKS)
    add(cluster, "n1", SITE, "prefers=n1", f"service.probe=tcp://{ADDRESSES[SITE]}:7000", "on_shutdown=stop", *CHECKS)
    before = {name: pids(cluster, name) for name in (SITE, FRONT, BOOKS)}
    wait_out_boot(cluster, "n1", SITE)

    type_in(cluster, SITE, "ip link set eth0 down")
    wait_for_remark(cluster, SITE, f"{SITE}: service fails: tcp://")
    type_in(cluster, SITE, "ip link set eth0 up")
    wait_until_well(cluster, SITE)

    type_in(cluster, SITE, "reboot -f")
    cluster.wait("site1 is away", lambda: not answers(cluster, SITE))
    # However fast it boots, its service is away for longer than the timeout.
    cluster.wait("site1 is back", lambda: answers(cluster, SITE))
    wait_until_well(cluster, SITE)
    type_in(cluster, SITE, "ip link set eth0 down", "sleep 50", "ip link set eth0 up")
    wait_for_remark(cluster, SITE, "perhaps since a reboot")

    cluster.lab.power("n2", "off")
    wait_for_remark(cluster, FRONT, f"but it needs {DATABASE}")
    wait_until_well(cluster, FRONT)
    cluster.wait("site1 answers", lambda: answers(cluster, SITE))
    wait_until_well(cluster, SITE)

    cluster.host.sleep(max(full_at + FULL_S - cluster.host.now(), 0.0))
    assert cluster.run("n3", "virsh", "domstate", BOOKS).out.strip() == "paused"
    sent = cluster.run("n3", "journalctl", "--output=json", "KVMHA_ALERT_KIND=storage-full").out.splitlines()
    assert [STORAGE in json.loads(line)["MESSAGE"] for line in sent] == [True]
    cluster.run("n3", "mount", "-o", "remount,size=64M", STORAGE)
    wait_until_well(cluster, BOOKS)
    assert answers(cluster, BOOKS)
    assert {name: pids(cluster, name) for name in before} == before

    # A service that stays away has its guest restarted.
    wait_out_boot(cluster, "n1", SITE)
    type_in(cluster, SITE, "ip link set eth0 down")
    cluster.wait("site1 is restarted", lambda: pids(cluster, SITE) not in ({}, before[SITE]), limit=90)
    cluster.wait("site1 answers", lambda: answers(cluster, SITE))

    # A signal is no shutdown from inside, though libvirt calls it a shutdown.
    ((node, (pid,)),) = pids(cluster, SITE).items()
    cluster.run(node, "kill", pid)
    wait_for_remark(cluster, SITE, "its QEMU got a signal")
    cluster.settled("n1")
    cluster.wait("site1 answers", lambda: answers(cluster, SITE))
    kvmha(cluster, "n1", "start", SITE)
    type_in(cluster, SITE, "poweroff -f")
    cluster.wait("site1 is stopped", lambda: cluster.guest_nodes("n1")[SITE] == (), limit=60)
    assert (cluster.settled("n1")[SITE], remark(cluster, SITE)) == ((), "")
    kvmha(cluster, "n1", "start", SITE)
    assert pids(cluster, SITE)
