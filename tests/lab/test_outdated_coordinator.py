"""A node whose configuration is newer than the coordinator's, as a join of busy nodes can leave it."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker import cib

pytestmark = pytest.mark.covers("kvmha/features/reconcile/")


def test_a_change_on_a_node_that_is_ahead_reaches_the_coordinator(cluster):
    ahead = next(node.name for node in cluster.status().nodes if not node.is_dc)

    def read_epochs():
        return {cib.parse_epoch(cluster.run(node, *cib.VERSION_ARGV).out) for node in cluster.nodes}

    with cluster.lab.without_timer("kvmha-watch.timer"):
        cluster.run(ahead, "cibadmin", "--bump", "--node", ahead)
        assert len(read_epochs()) == 2
    cluster.run(ahead, "kvmha", "guest", "stop", "web3", timeout=120)
    cluster.run(ahead, "kvmha", "guest", "start", "web3", timeout=120)
    cluster.wait("all nodes have one version", lambda: len(read_epochs()) == 1, limit=30)
