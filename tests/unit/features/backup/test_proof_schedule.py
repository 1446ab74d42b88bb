"""Which guest a node starts from its backup by itself, and when it leaves that to others."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.sandbox.copy_watch import ProofInterruptedError
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import proof, proof_schedule
from kvmha.host import CommandError
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_records import BOOTED, FAILED, ProofRecord
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from tests.unit.features.backup.test_cluster_records import DONE, Cluster


@pytest.fixture
def cluster(monkeypatch):
    """A cluster whose guest db1 has a backup that nobody has started it from."""
    host = Cluster()
    host.programs = {"nbdkit", "fusermount"}
    host.which = lambda program: program if program in host.programs else None
    cluster_records.record_backup(host, "db1", DONE)
    guest = Resource(name="db1", agent="a", kind=GUEST, nodes=("n2",), memory_mib=512)
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),), resources=(guest,))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr(proof, "check_room", lambda _host, _guest, _memory_kib: None)
    return host


def prove(monkeypatch, host, answer):
    """Have one guest started from its backup; ``answer`` is what came of it."""
    proven = []

    def prove_guest(_host, guest, is_by_timer):
        proven.append(guest)
        if isinstance(answer, Exception):
            raise answer
        cluster_records.record_proof(host, guest, answer)
        return answer

    monkeypatch.setattr(proof, "prove_guest", prove_guest)
    return proof_schedule.prove_due_backup(host), proven


def test_a_guest_is_started_once_from_its_backup(monkeypatch, cluster):
    passed = ProofRecord(at=5000.0, id="ab12", state=BOOTED)
    outcome, proven = prove(monkeypatch, cluster, passed)
    assert (outcome.proof, outcome.is_alert_due, proven) == (passed, False, ["db1"])
    assert prove(monkeypatch, cluster, passed) == (None, [])


def test_people_hear_once_that_it_does_not_start(monkeypatch, cluster):
    failed = ProofRecord(at=5000.0, id="ab12", state=FAILED, said="no boot sector")
    assert prove(monkeypatch, cluster, failed)[0].is_alert_due
    cluster_records.record_backup(cluster, "db1", DONE.replace(id="cd34"))
    assert not prove(monkeypatch, cluster, failed.replace(id="cd34"))[0].is_alert_due


def test_what_the_cluster_has_ended_is_tried_again_later_and_its_configuration_left_alone(monkeypatch, cluster):
    ended = ProofInterruptedError("db1", "guests are being moved")
    epochs = []

    def end(_host, _guest, is_by_timer):
        epochs.append(cluster.root.get("epoch"))
        raise ended

    monkeypatch.setattr(proof, "prove_guest", end)
    assert proof_schedule.prove_due_backup(cluster) is None
    assert epochs == [cluster.root.get("epoch")]
    assert prove(monkeypatch, cluster, ended) == (None, [])
    cluster.wall_clock = lambda: 5000.0 + cluster_records.PROOF_LIMIT_S + 1
    assert prove(monkeypatch, cluster, ended) == (None, ["db1"])


def test_a_guest_that_is_always_ended_does_not_keep_the_others_from_their_turn(monkeypatch, cluster):
    monkeypatch.setattr(backup_plan, "choose_proofs", lambda *_known, **_times: ("db1", "web1"))
    tried = set()
    for turn in (1, 2):
        cluster.wall_clock = lambda at=5000.0 + turn * (cluster_records.PROOF_LIMIT_S + 1): at
        tried.update(prove(monkeypatch, cluster, ProofInterruptedError("db1", "the copy's writes fill /var/tmp"))[1])
    assert tried == {"db1", "web1"}


def test_after_an_error_nobody_tries_again_at_once(monkeypatch, cluster):
    lost = CommandError(("restic:",), "no route to host")
    assert prove(monkeypatch, cluster, lost)[0].failure == "restic: no route to host"
    assert prove(monkeypatch, cluster, lost) == (None, [])
    cluster.wall_clock = lambda: 5000.0 + cluster_records.PROOF_LIMIT_S + 1
    assert prove(monkeypatch, cluster, lost)[1] == ["db1"]


def test_one_node_at_a_time_starts_a_guest_from_its_backup(monkeypatch, cluster):
    assert cluster_records.take_task(cluster, cluster_records.PROVING, cluster_records.PROOF_LIMIT_S)
    passed = ProofRecord(at=5000.0, id="ab12", state=BOOTED)
    assert prove(monkeypatch, cluster, passed) == (None, [])
    cluster_records.record_maintenance(cluster, copied_at=1.0)
    assert prove(monkeypatch, cluster, passed) == (None, []), "maintenance leaves the note alone"
    cluster_records.release_task(cluster, cluster_records.PROVING)
    assert prove(monkeypatch, cluster, passed)[1] == ["db1"]


@pytest.mark.parametrize("lacks", ["nbdkit", "fusermount", "room", "idleness", "quorum"])
def test_a_node_that_cannot_do_it_leaves_it_to_others(monkeypatch, cluster, lacks):
    def refuse(_host, guest, memory_kib):
        assert memory_kib == 512 * 1024
        raise ProofInterruptedError(guest, "needs 512 MiB")

    cluster.programs.discard(lacks)
    if lacks == "room":
        monkeypatch.setattr(proof, "check_room", refuse)
    if lacks == "quorum":
        monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: ClusterSnapshot(is_quorate=False))
    cluster.is_locked = lacks == "idleness"
    assert prove(monkeypatch, cluster, ProofRecord(at=5000.0, id="ab12", state=BOOTED)) == (None, [])
    assert cluster_records.read_known(cluster).upkeep.proving_at == 0.0
