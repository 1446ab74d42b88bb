"""A node that leaves stops no replica which a guest needs."""

from __future__ import annotations

import pytest

from kvmha.features.reconcile.leaving_node import is_needed
from kvmha.policy.drbd.replica import Peer, PeerVolume, Replica


@pytest.mark.parametrize(
    ("role", "peer_role", "peer_disk", "expected"),
    [
        ("Secondary", "Primary", "UpToDate", False),
        ("Secondary", "Primary", "Diskless", True),
        ("Secondary", "Primary", "Inconsistent", True),
        ("Primary", "Secondary", "UpToDate", True),
    ],
)
def test_a_replica_is_needed_if_it_is_promoted_or_a_promoted_peer_reads_from_it(role, peer_role, peer_disk, expected):
    volume = PeerVolume(number=0, replication="Established", disk=peer_disk)
    peer = Peer(name="n2", connection="Connected", role=peer_role, volumes=(volume,))
    assert is_needed(Replica(resource="r0", role=role, peers=(peer,))) == expected
