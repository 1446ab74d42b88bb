"""On the pair of getting started, the replication moves to a new address of n2, and back, while all guests write."""

from __future__ import annotations

import pytest

from tests.lab import invariants
from tests.lab.drbd.writing_pair import GUESTS, writing, writing_lab

__all__ = ["writing", "writing_lab"]

pytestmark = [
    pytest.mark.slow(rare="real DRBD disconnects below running guests"),
    pytest.mark.covers("kvmha/features/apply/", "cluster-templates/shared/drbd/"),
]

OLD = "10.77.1.12"
NEW = "10.77.1.22"

BEGIN = "the addresses change"
"""Written into the kernel's log."""


def assert_connected_by(pair, address):
    """Assert that each resource has that address in both kernels, and that both its replicas are current."""
    for node in pair.nodes:
        assert pair.type(node, "drbdsetup show | grep address").count(f" {address}:") == len(GUESTS)
        states = pair.type(node, "cat /proc/drbd")
        assert (states.count("cs:Connected"), states.count("ds:UpToDate/UpToDate")) == (len(GUESTS), len(GUESTS))


def test_the_replication_gets_a_new_address_without_a_fencing_or_a_frozen_write(writing):
    pair = writing
    before = pair.look()
    boots = {node: pair.lab.leader(node) for node in pair.nodes}
    for node in pair.nodes:
        pair.type(node, f"echo {BEGIN} >/dev/kmsg")
    pair.type("n2", f"ip address add {NEW}/24 dev eth1")
    pair.type("n1", f"sed 's/{OLD}/{NEW}/' cluster.yaml >new.yaml")

    assert pair.type("n1", "kvmha cluster apply new.yaml").count("connect the replicas of ") == len(GUESTS)
    assert_connected_by(pair, NEW)
    # The new address would not outlast a boot, and the lab goes on to other tests.
    pair.type("n1", "kvmha cluster apply cluster.yaml")
    pair.type("n2", f"ip address del {NEW}/24 dev eth1")
    assert_connected_by(pair, OLD)

    log = "".join(pair.type(node, f"dmesg | sed -n '/{BEGIN}/,$p' | grep -E 'disk|pdsk|susp|helper'") for node in boots)
    assert "pdsk( UpToDate -> Outdated )" in log
    assert (" fence-peer" in log, "susp( 0 -> 1" in log) == (False, False), log
    pair.assert_went_on(before)
    assert ({node: pair.lab.leader(node) for node in pair.nodes}, pair.constraints()) == (boots, [])
    invariants.check_recovery(pair.lab)
