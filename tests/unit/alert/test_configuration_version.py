"""Whose configuration is made the newest."""

from __future__ import annotations

import pytest

from kvmha.alert import configuration_version
from kvmha.alert.configuration_version import ERA, LAST_ERA, give_way, may_win, raise_version
from kvmha.store.files import JOINED, VERSION_RAISED
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus, ResourceStatus
from tests.fakes import FakeHost


@pytest.mark.parametrize(
    ("agent", "online", "attribute", "wins"),
    [
        ("ocf:kvmha:DRBD", 1, "site", False),
        ("ocf:kvmha:DRBD", 1, "master-database", False),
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


@pytest.fixture
def raised(monkeypatch):
    """Return the version after so many raises within one boot."""

    def raise_from(version, times=1, *, was_joined=False, accepts_loss=False):
        versions = [version]
        monkeypatch.setattr(configuration_version, "_query_version", lambda _host: versions[-1])
        monkeypatch.setattr(configuration_version, "_write_version", lambda _host, new: versions.append(new))
        host = FakeHost()
        if was_joined:
            host.write(JOINED.path, "")
        for _ in range(times):
            raise_version(host, accepts_loss=accepts_loss)
        return versions[-1]

    return raise_from


@pytest.mark.parametrize("shared", [0, 30_000_000, 3 * ERA + 30_000_000])
def test_an_accepted_loss_wins_over_a_lone_start_and_that_over_fencings(raised, shared):
    assert raised(shared, accepts_loss=True) > raised(shared, 100) > raised(shared, 900, was_joined=True) > shared


def test_the_version_always_rises_and_fits_32_bits(raised):
    versions = [0]
    for _ in range(10 * LAST_ERA):
        versions.append(raised(versions[-1], accepts_loss=True))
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
    other.commands["test", "-e", VERSION_RAISED.path] = (int(not has_gone_on), "", "")
    other.commands["cibadmin", "--query", "--no-children"] = f'<cib admin_epoch="{theirs}"/>'
    assert (give_way(other, 9), raising in other.ran) == (is_raised, is_raised)
