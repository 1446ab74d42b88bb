"""Counts of migrations go on over restarts, and start anew where they cannot."""

from __future__ import annotations

import json

from kvmha.policy.migration_prediction import PastMigration
from kvmha.resources.virtual_domain.migration import migration_totals
from kvmha.resources.virtual_domain.migration.migration_totals import MigrationTotals
from tests.fakes import FakeHost


def migration(**values) -> PastMigration:
    return PastMigration(**{
        "at": 1000.0, "source": "n1", "target": "n2", "result": "moved", "seconds": 12.0, "memory_mib": 2048.0,
        "speed_mib_s": 100.0, "dirty_mib_s": 1.0, "sent_mib": 2.0, "downtime_ms": 150, **values,
    })  # fmt: skip


def test_each_migration_is_added_to_those_before():
    host = FakeHost()
    migration_totals.record(host, "web1", migration())
    migration_totals.record(host, "web1", migration(result="stayed", seconds=900.0, downtime_ms=None))
    totals = migration_totals.read_all(host)["web1"]
    assert totals.results == {"moved": 1, "stayed": 1}
    assert totals.sent_bytes == 4 * 1024 * 1024
    assert (totals.seconds.count, totals.seconds.sum) == (2, 912.0)
    assert dict(zip(totals.seconds.bounds, totals.seconds.counts))[30.0] == 1
    # A pause that is not known is not counted as none.
    assert (totals.pause_seconds.count, totals.pause_seconds.sum) == (1, 0.15)


def test_counts_that_an_earlier_version_did_not_keep_begin_at_zero():
    host = FakeHost()
    migration_totals.record(host, "web1", migration())
    (path,) = host.files
    saved = json.loads(host.files[path])
    for name in ("throttled_s", "sent_segments", "resent_segments"):
        del saved[name]
    host.files[path] = json.dumps(saved).encode()
    migration_totals.record(host, "web1", migration(throttled_s=1.5, sent_segments=1000, resent_segments=2))
    totals = migration_totals.read(host, "web1")
    assert (totals.throttled_s, totals.sent_segments, totals.resent_segments) == (1.5, 1000, 2)
    assert totals.results == {"moved": 2}


def test_a_file_that_cannot_be_read_on_starts_anew():
    host = FakeHost()
    migration_totals.record(host, "web1", migration())
    (path,) = host.files
    saved = json.loads(host.files[path])
    saved["seconds"]["bounds"][0] = 0.5
    for text in ("", "[]", "{}", json.dumps(saved)):
        host.files[path] = text.encode()
        assert migration_totals.read(host, "web1") == MigrationTotals()
