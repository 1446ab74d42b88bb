"""A guest's memory finds its target, over TLS with the templates' certificates too; the network learns where it is."""

from __future__ import annotations

import json
import shutil
import threading

import pytest

from kvmha.cluster.description import cluster_yaml, render
from tests.lab.guest_migration import GUEST, NODE, TARGET, begin_move, call, hear, log, when_memory_flows

pytestmark = pytest.mark.covers("kvmha/features/migration/", "kvmha/resources/virtual_domain/")

DESCRIPTION = """\
cluster: lab
nodes:
{nodes}
migration: {{transport: tls}}
"""

KEYS_TO_QEMU = "chgrp libvirt-qemu /etc/pki/qemu/*-key.pem"

PUBLIC = "link0"
"""The bridge on which the guests are."""

HEAR = """\
import socket, sys, time
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
until = time.monotonic() + float(sys.argv[1])
while time.monotonic() < until:
    link.settimeout(max(until - time.monotonic(), 0.1))
    try:
        frame, (name, protocol, kind, *_rest) = link.recvfrom(2048)
    except OSError:
        break
    is_broadcast = frame[0:6] == b"\\xff" * 6
    # What the switch sends out again at its other ports is heard there as well.
    if frame[6:12].hex(":") == sys.argv[2] and protocol == 0x8035 and is_broadcast and kind != socket.PACKET_OUTGOING:
        print(name, flush=True)
"""


@pytest.fixture
def certificates(unmanaged, tmp_path):
    """A folder for other certificates; the target's QEMU gets its own back afterwards."""
    unmanaged.run(TARGET, "cp", "-a", "/etc/pki/qemu", "/etc/pki/qemu.kept")
    yield tmp_path
    unmanaged.run(TARGET, "sh", "-c", "rm -r /etc/pki/qemu && mv /etc/pki/qemu.kept /etc/pki/qemu")


def make(cluster, folder):
    """Have the script of the templates make the certificates of the lab's nodes."""
    if shutil.which("openssl") is None:
        pytest.skip("openssl is missing")
    nodes = "\n".join(
        f"  - {{name: {node.name}, addresses: [{node.addresses[0]}], fencing: {{agent: fence_ipmilan}}}}"
        for node in cluster.plan.nodes
    )
    files = render.render(cluster_yaml.parse(DESCRIPTION.format(nodes=nodes), "cluster.yaml"))
    folder.mkdir()
    script = folder / "certificates.sh"
    script.write_text(files["libvirt/certificates.sh"])
    cluster.host.run("sh", str(script), str(folder), timeout=60)
    return folder


@pytest.mark.slow(rare="a migration by tcp in a cluster that has only TLS")
def test_a_guest_moves_over_tls_alone_with_the_certificates_of_the_templates(unmanaged, census):
    before = hear(unmanaged)
    refused = call(unmanaged, "migrate_to", migration_transport="tcp")
    assert refused.rc == 1, "plain TCP would have served"
    done = call(unmanaged, "migrate_to", timeout=60, migration_transport="tls", migration_tls="true")
    assert done.rc == 0, done.err
    assert call(unmanaged, "migrate_from", TARGET).rc == 0
    assert hear(unmanaged).boot == before.boot
    assert [call(unmanaged, "monitor", node).rc for node in (NODE, TARGET)] == [7, 0]


@pytest.mark.slow
def test_a_target_that_another_authority_vouches_for_gets_no_memory(certificates, unmanaged, census):
    """libvirt's own certificates are good there, so that the move begins; QEMU's are not."""
    other = make(unmanaged, certificates / "second")
    unmanaged.run(TARGET, "mkdir", "-p", "/run/other")
    copy = 'tar -C "$1" -c . | { shift; exec "$@"; }'
    unpack = unmanaged.lab.enter_argv(TARGET, "tar", "-C", "/etc/pki/qemu", "-x", "--no-same-owner")
    folder = str(other / TARGET / "etc/pki/qemu")
    unmanaged.host.run("sh", "-c", copy, "copy", folder, *unpack, timeout=30)
    unmanaged.run(TARGET, "sh", "-c", KEYS_TO_QEMU)
    before = hear(unmanaged)
    done = call(unmanaged, "migrate_to", timeout=60, migration_transport="tls", migration_tls="true")
    assert (done.rc, "the guest runs on here" in done.err) == (1, True)
    assert "certificate" in done.err.lower() or "tls" in done.err.lower(), done.err
    assert hear(unmanaged).boot == before.boot
    assert [call(unmanaged, "monitor", node).rc for node in (NODE, TARGET)] == [0, 7]


def port_of(cluster):
    """Return the switch's port behind which the guest's network address is, as it has learnt."""
    guest = cluster.plan.guest(GUEST)
    netns = cluster.plan.netns
    table = cluster.host.run("nsenter", f"--net=/run/netns/{netns}", "bridge", "fdb", "show", timeout=10).out
    rows = [line.split() for line in table.splitlines() if line.startswith(guest.mac) and "permanent" not in line]
    return [row[row.index("dev") + 1] for row in rows]


@pytest.mark.slow
def test_a_guest_that_arrived_says_on_the_network_where_it_is(unmanaged, census):
    """By RARP, which QEMU sends in the guest's name: the guest itself need not say a word."""
    hear(unmanaged)
    assert port_of(unmanaged) == [f"{NODE}-{PUBLIC}"]
    heard = []
    argv = ("nsenter", f"--net=/run/netns/{unmanaged.plan.netns}", "/usr/bin/python3", "-IS", "-c", HEAR, "25")
    mac = unmanaged.plan.guest(GUEST).mac
    listener = threading.Thread(
        target=lambda: heard.extend(unmanaged.host.run(*argv, mac, timeout=40).out.split()), daemon=True
    )
    listener.start()
    begin_move(unmanaged, migration_bandwidth="60")
    when_memory_flows(unmanaged)
    unmanaged.wait("the guest has left", lambda: not unmanaged.qemu_pids(NODE, GUEST), limit=60)
    assert "ocf-exit-reason" not in log(unmanaged)
    listener.join(timeout=45)
    assert f"{TARGET}-{PUBLIC}" in heard, heard
    assert f"{NODE}-{PUBLIC}" not in heard, "the node that it left still speaks for it"
    assert port_of(unmanaged) == [f"{TARGET}-{PUBLIC}"]
    assert hear(unmanaged)


@pytest.fixture
def installed_by_debian(cluster):
    """Have the target's name for itself as Debian's installer writes it, which the other nodes do not know."""
    cluster.run(TARGET, "cp", "/etc/hosts", "/root/hosts")
    line = f"127.0.1.1 {TARGET}.lab.example {TARGET}"
    cluster.run(TARGET, "sh", "-c", f"{{ echo '{line}'; cat /root/hosts; }} > /etc/hosts && systemctl restart libvirtd")
    yield cluster
    cluster.run(TARGET, "sh", "-c", "cat /root/hosts > /etc/hosts && rm /root/hosts && systemctl restart libvirtd")


@pytest.mark.slow(rare="a target whose own name leads to its loopback")
def test_memory_goes_to_where_libvirt_was_reached_whatever_the_target_calls_itself(installed_by_debian):
    cluster = installed_by_debian
    assert cluster.run(TARGET, "virsh", "hostname").out.strip() == f"{TARGET}.lab.example"
    before = cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))
    found = json.loads(cluster.run(NODE, "kvmha", "migrate", GUEST, TARGET, "--json", timeout=240).out)
    assert (found["result"], found["target"], cluster.boot_id(GUEST)) == ("moved", TARGET, before)
