"""What is due on this node is made, one after the other, as the cluster is at that moment."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import schedule
from kvmha.features.backup.schedule import RunRequest
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.policy.cluster.holds import MOVE, Hold
from tests.unit.features.backup.test_cluster_records import Cluster


@pytest.fixture
def cluster(monkeypatch):
    """A cluster whose guest db1 runs on this node, and has no backup."""
    host = Cluster()
    host.snapshot = ClusterSnapshot(
        is_quorate=True, nodes=(Node(name="n1"), Node(name="n2")),
        resources=(Resource(name="db1", agent="a", kind=GUEST, nodes=("n1",)),),
    )  # fmt: skip
    host.gathered = 0

    def gather(_host):
        host.gathered += 1
        return host.snapshot.replace(backups=cluster_records.read(host))

    monkeypatch.setattr(cluster_source, "gather_live_snapshot", gather)
    monkeypatch.setattr(repository, "create_missing", lambda _host, _settings: None)
    monkeypatch.setattr(repository, "refuse_foreign", lambda *_args, **_how: [])
    return host


def make(host, _settings, _guest):
    return BackupRecord(at=host.wall_clock(), id="ab12", node="n1")


def test_each_due_backup_is_made_once(cluster):
    assert [outcome.guest for outcome in schedule.make_due_backups(cluster, RunRequest(make=make))] == ["db1"]
    cluster.gathered = 0
    assert list(schedule.make_due_backups(cluster, RunRequest(make=make))) == []
    assert cluster.gathered == 0, "the records alone tell that nothing is due"


def test_a_backup_that_the_cluster_ends_is_not_begun_again_at_once(cluster):
    def interrupted(*_args):
        raise schedule.InterruptedBackup("db1 migrates")

    assert [outcome.is_interrupted for outcome in schedule.make_due_backups(cluster, RunRequest(make=interrupted))] == [
        True
    ]
    assert [outcome.failure for outcome in schedule.make_due_backups(cluster, RunRequest(make=make))] == [""], (
        "but by the next run"
    )


def test_no_backup_begins_while_a_guest_is_moved_or_another_backup_is_made(cluster):
    moved = Hold(kind=MOVE, resource="web1", node="n2")
    cluster.snapshot = cluster.snapshot.replace(own_constraints=(moved,))
    assert list(schedule.make_due_backups(cluster, RunRequest(make=make))) == []
    cluster.snapshot = cluster.snapshot.replace(own_constraints=())
    cluster.is_locked = True
    assert list(schedule.make_due_backups(cluster, RunRequest(make=make))) == []
