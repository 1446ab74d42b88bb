"""A guest's load from its counters."""

from __future__ import annotations

from kvmha.policy.guests.guest_load import GuestCounters, compute_load

BEFORE = GuestCounters(clock_s=10.0, cpu_s=5.0, vcpus=2, read=1000, written=0, received=50, sent=10)


def test_rates_are_per_second_and_the_processors_count_together():
    load = compute_load(BEFORE, BEFORE.replace(clock_s=14.0, cpu_s=7.0, read=5000, sent=18, resident=7.0))
    assert (load.cpu_percent, load.read_bytes_s, load.written_bytes_s, load.sent_bytes_s) == (25.0, 1000, 0, 2)
    assert (load.resident_bytes, load.memory_bytes) == (7.0, None)


def test_the_threads_of_qemu_make_no_more_than_all():
    assert compute_load(BEFORE, BEFORE.replace(clock_s=11.0, cpu_s=8.0)).cpu_percent == 100.0


def test_a_counter_that_has_gone_back_or_is_missing_gives_no_rate():
    load = compute_load(BEFORE, BEFORE.replace(clock_s=13.0, cpu_s=0.5, read=None, received=0))
    assert (load.cpu_percent, load.read_bytes_s, load.received_bytes_s, load.sent_bytes_s) == (None, None, None, 0)
