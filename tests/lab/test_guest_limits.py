"""A guest's limits, measured from outside by the pages that its Linux reads."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.domain import find_attribute, parse_tree
from tests.lab.new_guests import kvmha, pool  # noqa: F401
from tests.lab.test_disks import ADDRESS, writer  # noqa: F401

pytestmark = pytest.mark.covers("kvmha/features/guests/", "kvmha/actions/guest_config/", "kvmha/tools/libvirt/")

IOPS = 200
READS = 1200

BURST = 0.1
"""Seconds of its rate that QEMU lets a guest save up (throttle_compute_wait)."""

READ = """\
import socket, sys, time
file = socket.create_connection((sys.argv[1], 7000), 120).makefile('rw')
file.readline()
start = time.monotonic()
print('scatter', sys.argv[2], file=file, flush=True)
assert file.readline() == f'read {sys.argv[2]}\\n'
print(time.monotonic() - start)
"""


def measure_iops(cluster):
    """Return how many pages the guest reads in a second, beyond those that it may have saved up."""
    argv = ("nsenter", f"--net=/run/netns/{cluster.plan.netns}", "/usr/bin/python3", "-IS", "-c", READ, ADDRESS)
    seconds = float(cluster.host.run(*argv, str(READS), timeout=300).out)
    print(f"{READS} reads in {seconds:.2f} s")
    return (READS - 1) / (seconds + BURST)


def read_shaping(cluster, node):
    """Return what the kernel of a node says of the guest's interface."""
    domain = parse_tree(cluster.run(node, "virsh", "dumpxml", "new1").out)
    script = "tc class show dev $0; tc filter show dev $0 ingress"
    return cluster.run(node, "sh", "-c", script, find_attribute(domain, "devices/interface/target", "dev")).out


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["gluster"], indirect=True)
def test_limits_hold_in_a_running_guest_and_after_its_migration(cluster, writer):  # noqa: F811
    free = [measure_iops(cluster)]
    # The containers have no controller for processors, so the real libvirt refuses the second limit.
    refused = kvmha(cluster, "n1", "guest", "set", "new1", f"limits.iops={IOPS}", "limits.cpu=50%", code=2)
    assert "controller" in refused.err
    assert "iotune" not in cluster.run("n2", "virsh", "dumpxml", "new1").out

    kvmha(cluster, "n1", "guest", "set", "new1", f"limits.iops={IOPS}")
    assert measure_iops(cluster) <= IOPS
    kvmha(cluster, "n1", "migrate", "new1", "n3")
    assert measure_iops(cluster) <= IOPS
    shown = json.loads(kvmha(cluster, "n2", "guest", "show", "new1", "--json").out)
    assert (shown["node"], shown["waiting"]) == ("n3", [])
    kvmha(cluster, "n2", "guest", "set", "new1", "limits=none")
    free.append(measure_iops(cluster))

    # A kernel without sfq and police fails after libvirt's first rules, which must not stay.
    done = cluster.run("n1", "kvmha", "guest", "set", "new1", "limits.bandwidth=8Mbit", ok=None, timeout=400)
    print(done.out + done.err)
    assert (done.rc, read_shaping(cluster, "n3").count("rate 8Mbit")) in ((0, 2), (2, 0))
    assert done.rc == 0 or "tc " in done.err
    kvmha(cluster, "n1", "guest", "set", "new1", "limits.bandwidth=none")
    assert "Mbit" not in read_shaping(cluster, "n3")
    print(kvmha(cluster, "n1", "guest", "show", "new1").out)
    assert writer.boot[0] in writer.tell()
    assert max(free) > IOPS, "the control: this machine is too slow to show the limit"
