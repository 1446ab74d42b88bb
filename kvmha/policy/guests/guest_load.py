"""How busy a guest is, from two readings of its counters."""

from __future__ import annotations

from kvmha.record import Record


class GuestCounters(Record):
    """What was counted since the start of a guest's QEMU, in bytes; None for what libvirt did not tell."""

    clock_s: float
    """When they were read, on a monotonic clock."""
    cpu_s: float | None = None
    vcpus: int | None = None
    memory: float | None = None
    resident: float | None = None
    read: float | None = None
    written: float | None = None
    received: float | None = None
    sent: float | None = None


class GuestLoad(Record):
    """A guest's load between two readings; None for what is not known."""

    cpu_percent: float | None
    """Of all its processors, at most 100: QEMU's own threads count too."""
    memory_bytes: float | None
    resident_bytes: float | None
    """What its QEMU takes of the node's memory."""
    read_bytes_s: float | None
    written_bytes_s: float | None
    received_bytes_s: float | None
    sent_bytes_s: float | None


def compute_load(before: GuestCounters, after: GuestCounters) -> GuestLoad:
    """Return the load; a counter that has gone back, as after a restart or without a disk of before, gives no rate."""
    seconds = after.clock_s - before.clock_s

    def rate(old: float | None, new: float | None) -> float | None:
        return None if old is None or new is None or new < old or seconds <= 0 else (new - old) / seconds

    cpus = rate(before.cpu_s, after.cpu_s)
    return GuestLoad(
        cpu_percent=None if cpus is None or not after.vcpus else min(100 * cpus / after.vcpus, 100.0),
        memory_bytes=after.memory,
        resident_bytes=after.resident,
        read_bytes_s=rate(before.read, after.read),
        written_bytes_s=rate(before.written, after.written),
        received_bytes_s=rate(before.received, after.received),
        sent_bytes_s=rate(before.sent, after.sent),
    )
