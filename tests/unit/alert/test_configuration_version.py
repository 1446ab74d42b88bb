"""Whose configuration is made the newest."""

from __future__ import annotations

import pytest

from kvmha.alert.configuration_version import ERA, RAISED, choose_version, give_way, may_win
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus, ResourceStatus
from tests.fakes import FakeHost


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


NOW = 1_800_000_000
CLOCKS = (-1, 0, NOW - 300, NOW, NOW + 300, NOW + 14 * 86_400, 2 * NOW, 1e12)


@pytest.mark.parametrize("shared", [0, NOW // 60, 3 * ERA + NOW // 60])
def test_an_accepted_loss_wins_over_any_fencings_at_any_clock(shared):
    other = shared
    for now in CLOCKS * 100:
        other = choose_version(other, now, accepts_loss=False)
    assert min(choose_version(shared, now, accepts_loss=True) for now in CLOCKS) > other


def test_the_version_always_rises_and_fits_32_bits():
    versions = [0]
    for now in CLOCKS * 10:
        versions.append(choose_version(versions[-1], now, accepts_loss=True))
    assert versions == sorted(set(versions))
    assert versions[-1] < 1 << 31


@pytest.mark.parametrize(
    ("has_gone_on", "online", "is_quorate", "theirs", "is_raised"),
    [
        (True, 1, True, 7, True),
        (True, 1, True, 9, True),
        (True, 1, True, 10, False),
        (False, 1, True, 7, False),
        (True, 2, True, 7, False),
        (True, 1, False, 7, False),
    ],
)
def test_a_booting_node_gives_way_only_to_one_that_has_gone_on_alone(
    mocker, has_gone_on, online, is_quorate, theirs, is_raised
):
    node = NodeStatus(name="", is_online=False, is_unclean=False, is_standby=False, attributes={})
    nodes = tuple(node.replace(name=f"n{number}", is_online=number <= online) for number in (1, 2))
    mocker.patch.object(crm_mon, "query", return_value=ClusterStatus(is_quorate=is_quorate, nodes=nodes, resources=()))
    other = FakeHost()
    raising = ("cibadmin", "--modify", "--xml-text", '<cib admin_epoch="10"/>')
    other.commands[raising] = ""
    other.commands["test", "-e", RAISED] = (int(not has_gone_on), "", "")
    other.commands["cibadmin", "--query", "--no-children"] = f'<cib admin_epoch="{theirs}"/>'
    assert (give_way(other, 9), raising in other.ran) == (is_raised, is_raised)
