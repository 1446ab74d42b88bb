"""Whose configuration is made the newest."""

from __future__ import annotations

import pytest

from kvmha.alert.configuration_version import may_win
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus, ResourceStatus


@pytest.mark.parametrize(
    ("agent", "online", "attribute", "wins"),
    [
        ("ocf:kvmha:DRBD", 1, "site", False),
        ("ocf::kvmha:DRBD", 1, "master-database", False),
        ("ocf:kvmha:DRBD", 1, "drbd-promotion-score-r0", True),
        ("ocf:kvmha:DRBD", 1, "master-device", True),
        ("ocf:kvmha:DRBD", 2, "site", True),
        ("ocf:kvmha:VirtualDomain", 1, "site", True),
    ],
)
def test_a_lone_node_wins_only_with_a_current_replica(agent, online, attribute, wins):
    node = NodeStatus(name="", is_online=False, is_unclean=False, is_standby=False, attributes={attribute: "10000"})
    nodes = tuple(node.replace(name=f"n{number}", is_online=number <= online) for number in (1, 2, 3))
    resource = ResourceStatus(name="device:0", agent=agent, nodes=("n1",), role="Started", is_failed=False)
    assert may_win(ClusterStatus(is_quorate=True, nodes=nodes, resources=(resource,))) == wins
