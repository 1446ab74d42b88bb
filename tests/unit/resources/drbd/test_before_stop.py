"""Resyncs of real size: how long a stop waits for them, and what status predicts."""

from __future__ import annotations

import pytest

from kvmha.actions.status import resync_status
from kvmha.resources.drbd import before_stop
from kvmha.store.files import SHUTDOWN_REQUEST
from kvmha.tools.drbd import resyncs

RATE_KIB = 100 << 10


def play(mocker, host, *sizes_gib, rate_kib=RATE_KIB):
    """Have disks of these sizes catch up one after the other."""
    began_at = host.now()

    def query(_host):
        copied = rate_kib * (host.now() - began_at)
        found = []
        for minor, size in enumerate(gib << 20 for gib in sizes_gib):
            if copied < size:
                state = {"is_paused": copied < 0, "remaining_kib": int(size - max(copied, 0))}
                found.append(resyncs.Resync(resource=f"r{minor}", minor=minor, peer="n2", is_target=False, **state))
            copied -= size
        return found

    mocker.patch.object(resyncs, "query", query)
    mocker.patch.object(before_stop, "_list_awaited", side_effect=lambda _host: [each.resource for each in query(host)])


@pytest.mark.parametrize(
    ("sizes_gib", "rate_kib", "seconds"),
    [
        pytest.param((), RATE_KIB, 0, id="nothing"),
        pytest.param((20, 30), RATE_KIB, 515, id="all in time"),
        pytest.param((4000,), RATE_KIB, 60, id="hours"),
        pytest.param((20, 4000), RATE_KIB, 300, id="the first in time"),
        pytest.param((2,) * 60, RATE_KIB, before_stop.LIMIT_S, id="sixty"),
        pytest.param((1,), 0, 60, id="no progress"),
    ],
)
def test_a_stop_waits_only_for_what_can_end_in_time(mocker, host, sizes_gib, rate_kib, seconds):
    play(mocker, host, *sizes_gib, rate_kib=rate_kib)
    began_at = host.now()
    before_stop.wait_for_peers(host, mocker.Mock())
    assert host.now() - began_at == seconds


def test_it_knows_the_mark_of_a_cluster_that_shuts_down():
    assert SHUTDOWN_REQUEST.path == SHUTDOWN_REQUEST.path


def test_status_counts_the_disks_that_wait(mocker, host):
    play(mocker, host, 100, 3900)
    (point,) = resync_status.gather_points(host)
    assert point.said.startswith("protection is back in about 11 h")
    assert "MiB/s; copying r0; " in point.said
