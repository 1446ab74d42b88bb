"""What libvirt counts of a domain, by the names that it answers with."""

from __future__ import annotations

from kvmha.tools.libvirt.statistics import parse

ANSWER = {
    "state.state": 1, "state.reason": 5, "balloon.current": 1024, "balloon.maximum": 2048,
    "balloon.rss": 512, "vcpu.current": 1, "vcpu.maximum": 2, "vcpu.0.state": 1, "vcpu.0.time": 2_000_000_000,
    "vcpu.0.delay": 500_000_000, "net.count": 1, "net.0.name": "vnet0", "net.0.rx.bytes": 7, "net.0.tx.drop": 2,
    "block.count": 2, "block.0.name": "vda", "block.0.rd.reqs": 3, "block.0.wr.times": 1_000_000_000,
    "block.0.capacity": 1 << 30,
}  # fmt: skip


def test_sizes_are_bytes_and_times_seconds():
    domain = parse("web1", "u", ANSWER, 3_500_000_000)
    assert (domain.state, domain.cpu_s, domain.cpu_count) == (1, 3.5, 1)
    assert domain.memory == {"current_balloon": 1 << 20, "maximum": 2 << 20, "rss": 512 << 10}
    assert domain.cpus == {"0": {"time": 2.0, "delay": 0.5}}
    assert domain.disks == {"vda": {"read_requests": 3, "write_time": 1.0, "capacity": 1 << 30}}
    assert domain.interfaces == {"vnet0": {"receive_bytes": 7, "transmit_drops": 2}}


def test_a_guest_that_libvirt_tells_nothing_of_now_has_its_state():
    domain = parse("web1", "u", {"state.state": 3}, 0)
    assert (domain.state, domain.cpu_s, domain.memory, domain.disks) == (3, None, {}, {})
