"""Three hosts with which nothing is wrong, and what is found when fields of the first one change."""

from __future__ import annotations

from kvmha.cluster.check.hosts import check_hosts
from kvmha.policy.hosts.host_facts import Bond, HostFacts, PeerPath, Stall, WriteLatency
from tests.unit.cluster.check import examples

GIB = 1024 * 1024

PATH = PeerPath(
    node="n2", address="10.77.1.12", device="eth1", mtu=9000, carries_mtu=True, round_trip_ms=0.2, speed_mib_s=1120.0
)

HOST = HostFacts(
    disks=(), running=(), guest_memory=(), huge_pages=(), transparent_huge_pages="madvise",
    numa_nodes=(16 * GIB, 16 * GIB), paths=(PATH,), bonds=(Bond(name="bond0", legs=("eth1", "eth2"), dead_legs=()),),
    tcp_buffers=(4096, 6144), kernel="6.1.0-32-amd64", processor="Intel(R) Xeon(R) Gold 6130", microcode="0x2007006",
    clock_source="tsc", steal_percent=0.0, stalls=(Stall(resource="io", kind="some", percent=12.0),), zoned_disks=(),
    write_latency=(WriteLatency(folder="/srv/vm", sync_ms=2.0),), drills=("nfs-lost",),
    unattended_upgrades=(), has_cockpit_machines=False, mislabelled=(),
)  # fmt: skip


def report(*hosts, example="three", change=None):
    """Check the nodes n1, n2 and n3 with these hosts; those that are missing are healthy."""
    facts = examples.facts(example, change)
    hosts = (*hosts, HOST, HOST)
    return check_hosts(facts.replace(nodes=tuple(node.replace(host=host) for node, host in zip(facts.nodes, hosts))))


def findings(**fields):
    """Return what is found when the first host differs in these fields, by rule, beside the figures of --measure."""
    found = {each.code: each for each in report(HOST.replace(**fields)).findings}
    del found["write-latency"]
    return found
