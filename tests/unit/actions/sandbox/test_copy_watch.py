"""A guest that was started from its backup ends as soon as the cluster needs the node."""

from __future__ import annotations

import threading
import time

import pytest

from kvmha.actions.sandbox.copy_watch import CLUSTER_INTERVAL_S, ProofInterruptedError, ProofWatch
from kvmha.cluster.state import cluster_source
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.policy.guests.guest import PROOF_UUID, GuestIdentity
from kvmha.store.files import RESERVED_MEMORY
from kvmha.tools.qemu import qemu_process
from tests.fakes import FakeHost

PROOF = GuestIdentity(name="web1-proof", uuid=f"{PROOF_UUID}00-4000-8000-000000000001")
PID = 700

LIMIT_S = 30.0
"""Seconds that a thread may have to wait for a processor."""


@pytest.fixture
def host():
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    host.processes[PID] = ("qemu-system-x86_64", "-name", PROOF.name, "-uuid", PROOF.uuid)
    return host


def wait_for_reason(watch):
    until = time.monotonic() + LIMIT_S
    while time.monotonic() < until:
        watch.check()
        time.sleep(0.02)


def test_a_guest_that_starts_is_seen_while_the_cluster_does_not_answer(monkeypatch, host):
    answers = threading.Event()
    is_asked = threading.Event()
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    with ProofWatch(host, "web1", PROOF) as watch:
        monkeypatch.setattr(
            cluster_source,
            "gather_live_snapshot",
            lambda _host: (is_asked.set(), answers.wait(2 * LIMIT_S), snapshot)[2],
        )
        host.clock += CLUSTER_INTERVAL_S
        assert is_asked.wait(LIMIT_S)
        host.files[f"{RESERVED_MEMORY.path}/web2"] = b"pid=1\n"
        with pytest.raises(ProofInterruptedError, match="a guest of the cluster starts on this node"):
            wait_for_reason(watch)
        answers.set()
    assert host.killed == [(PID, 9)]


def test_a_cluster_that_cannot_be_read_ends_it_too(monkeypatch, host):
    def fail(_host):
        raise OSError(28, "No space left on device")

    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    with ProofWatch(host, "web1", PROOF) as watch:
        monkeypatch.setattr(cluster_source, "gather_live_snapshot", fail)
        host.clock += CLUSTER_INTERVAL_S
        with pytest.raises(ProofInterruptedError, match="No space left on device"):
            wait_for_reason(watch)


def test_a_proof_that_ends_while_it_is_looked_at_is_no_new_guest(monkeypatch, host):
    monkeypatch.setattr(qemu_process, "find_all_processes", lambda _host: [PID, PID + 1])
    assert qemu_process.find_guests_and_proofs(host) == ([], [PID])
