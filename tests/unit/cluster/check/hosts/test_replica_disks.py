"""The rules about the disks below DRBD."""

from __future__ import annotations

from kvmha.policy.hosts.host_facts import ReplicaDisk
from tests.unit.cluster.check.hosts import healthy

DISK = ReplicaDisk(resource="r0", sector_size=512, thin_pool="vg0/pool", chunk_size=256 << 10)


def find(*disks):
    report = healthy.report(*(healthy.HOST.replace(replica_disks=(disk,)) for disk in disks))
    return {each.code: each.said for each in report.findings if each.code != "write-latency"}


def test_different_sectors_and_large_chunks_are_found():
    assert find(DISK, DISK, DISK.replace(resource="r1", sector_size=4096)) == {}
    found = find(DISK, DISK.replace(sector_size=4096, chunk_size=4 << 20))
    assert "512 bytes on n1, 4096 bytes on n2" in found["sectors-differ"]
    assert "vg0/pool has chunks of 4 MiB" in found["thin-chunks"]
