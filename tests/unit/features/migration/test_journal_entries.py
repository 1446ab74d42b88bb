"""Decisions about moves in the journal: written whole, and made again from what was written."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.features.migration import disks, drain, prediction
from kvmha.features.migration.preflight import record_preflight
from kvmha.policy import migration_convergence, migration_prediction, migration_preflight
from kvmha.policy.journal import decisions
from kvmha.policy.migration import disk_copy_plan, drain_plan
from kvmha.policy.migration.migration_devices import GuestDevice
from kvmha.store import decision_reader
from tests.fakes import FakeHost

GUEST = migration_preflight.MigratingGuest(
    name="web1", nodes=("n1",), memory_mib=2048.0, huge_pages_mib={2048: 512.0, 4: 8.0},
    devices=(GuestDevice(kind="disk-file", name="vda /d/web1.img"), GuestDevice(kind="interface-bridge", name="br0")),
)  # fmt: skip
PLACES = (
    migration_preflight.ClusterNode(name="n1", is_online=True),
    migration_preflight.ClusterNode(name="n2", is_online=True),
)
VIEW = migration_preflight.PreflightContext(
    guest=GUEST, target="n2", places=PLACES, is_quorate=True,
    here=migration_preflight.LibvirtNode(version=9000000),
    there=migration_preflight.LibvirtNode(version=8000000, free_mib=100.0, bridges=("br1",)),
    drbd=(migration_preflight.DrbdDisk(name="/dev/drbd0", is_connected=True, disk_there="UpToDate"),),
)  # fmt: skip
PAST = migration_prediction.PastMigration(
    at=1.0, source="n1", target="n2", result=migration_prediction.MOVED, seconds=9.0, memory_mib=2048.0,
    speed_mib_s=100.0, dirty_mib_s=10.0, forecast_s=8.0,
)  # fmt: skip
FORECAST = {
    "memory_mib": 2048.0, "path_mib_s": 117.0, "dirty_mib_s": None,
    "schedule": migration_convergence.SCHEDULES["default"],
    "limits": migration_convergence.MigrationLimits(downtime_ms=300, deadline_s=105.0), "past": (PAST,),
}  # fmt: skip


@pytest.fixture
def host():
    return FakeHost()


def written(host):
    (entry,) = decision_reader.read_entries(host)
    return entry


def test_where_a_guest_goes(host):
    found = migration_preflight.judge_migration(VIEW)
    other = migration_preflight.judge_migration(VIEW.replace(target="n3"))
    record_preflight(host, VIEW, found, [other])
    entry = written(host)
    assert (entry.kind, entry.subject, entry.guests) == ("preflight", "migrate web1 n2", ("web1",))
    assert entry.said.startswith("cannot migrate; ")
    assert "n2: short of 1.4 GiB for web1 (100 MiB free)" in entry.said
    assert len(entry.alternatives) == 1
    assert decisions.repeat_decision(entry).is_same


def test_what_a_move_will_take(host, monkeypatch):
    monkeypatch.setattr(prediction, "gather_inputs", lambda *_words, **_options: FORECAST)
    guest = SimpleNamespace(name="web1", host=host)
    prediction.predict_for_guest(guest, None, memory_mib=2048.0, dirty_mib_s=None, target="n2")
    entry = written(host)
    assert (entry.kind, entry.said.partition(",")[0]) == ("forecast", "plain")
    assert decisions.repeat_decision(entry).is_same


def test_which_disks_are_copied(host, monkeypatch):
    disk = disk_copy_plan.DiskFile(path="/d/web1.img", size=4, allocated=4, is_there=False)
    seen = disk_copy_plan.DiskCopyContext(
        guest="web1", source="n1", target="n2", is_on_source=True, files=(disk,), free_bytes={"/d": 100, "/e": None}
    )
    monkeypatch.setattr(disks, "gather_copy_view", lambda *_words: seen)
    disks.plan_disk_copy(SimpleNamespace(host=host, is_dry_run=False), None, "n2")
    entry = written(host)
    assert (entry.kind, entry.said) == ("copy-disks", "copies /d/web1.img")
    assert decisions.repeat_decision(entry).is_same


@pytest.mark.parametrize("forced", [True, False])
def test_how_a_node_is_emptied(host, forced):
    movers = (drain_plan.DrainGuest(
        guest="web1", memory_mib=2048.0, priority=0,
        candidates=(drain_plan.DrainTarget(preflight=migration_preflight.judge_migration(VIEW), seconds=20.0),),
    ),)  # fmt: skip
    inputs = {"movers": movers, "free_mib": {"n2": 100.0}, "at_once": 2, "may_be_cold": False}
    found = drain_plan.plan_drain(**inputs)
    drain._record_plan(host, "n1", inputs, found, ["web1: no node can take it"], is_forced=forced)
    entry = written(host)
    assert (entry.kind, entry.subject, entry.guests) == ("drain-plan", "drain n1", ("web1",))
    assert (entry.said, entry.overridden) == ("web1: no node can take it; nothing to move", forced)
    assert decisions.repeat_decision(entry).is_same
