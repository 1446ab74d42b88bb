"""The guards around a restart of the cluster's daemons below running guests."""

from __future__ import annotations

from unittest import mock

import pytest

from kvmha.actions.guest_config import restart_maintenance
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.apply import daemon_restart, quorum_device
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_survey import HostSurvey
from kvmha.nodes.access import NodeAccess
from kvmha.tools.corosync.corosync_quorumtool import parse
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from tests.fakes import FakeHost
from tests.unit.features.apply.scripted_node import YAML, render_wanted

MEMBER = crm_mon.NodeStatus(name="n2", is_online=True, is_unclean=False, is_standby=False)


class Cluster:
    """A cluster in that maintenance, with nothing against its end."""

    def __init__(self, monkeypatch):
        self.access = NodeAccess(FakeHost(), "n1")
        self.document = render_wanted().document
        self.node = MEMBER
        self.is_restarting = False
        self.plan = mock.Mock(graph=[], changes=[])
        monkeypatch.setattr(cib, "apply_edit", self.edit)
        monkeypatch.setattr(cib, "query", lambda *_, **__: self.document.text)
        monkeypatch.setattr(crm_mon, "query_again", self.query)
        monkeypatch.setattr(crm_simulate, "transition", lambda *_, **__: self.plan)
        monkeypatch.setattr(restart_maintenance, "is_restarting", lambda *_: self.is_restarting)
        self.mark = restart_maintenance.enter_maintenance(self.access)

    def edit(self, _host, edit, **_how):
        self.document = self.document.edited(edit)

    def query(self, *_, **__):
        return crm_mon.ClusterStatus(is_quorate=True, nodes=(self.node,), resources=())

    def ends(self, **options):
        restart_maintenance.try_to_end(self.access, self.mark, **options)
        return not restart_maintenance.is_on(self.document.records)


@pytest.fixture
def cluster(monkeypatch):
    return Cluster(monkeypatch)


@pytest.fixture
def hosts():
    text = f"{YAML}quorum: {{device: {{host: 10.0.0.5}}}}\nsbd: {{watchdog_timeout: 15}}\n"
    shell = mock.Mock(host=FakeHost(), names=("n1", "n2"), timeout_s=10)
    return mock.Mock(description=render_wanted(text).description, shell=shell, options=mock.Mock(is_dry_run=False))


@pytest.mark.parametrize("state", [{"is_online": False}, {"is_pending": True}])
def test_the_maintenance_waits_for_a_node_that_has_left_in_good_order(cluster, state):
    cluster.node = MEMBER.replace(**state)
    assert not cluster.ends(allows_restart=True)
    cluster.node = MEMBER.replace(is_online=False, is_unclean=True)
    assert cluster.ends()


def test_the_maintenance_waits_for_a_node_that_is_about_to_leave(cluster):
    cluster.is_restarting = True
    assert not cluster.ends()
    cluster.is_restarting = False
    assert cluster.ends()


def test_the_maintenance_waits_for_probes_and_stops_no_guest(cluster):
    cluster.plan.graph = [mock.Mock(operation="monitor", interval_ms=0)]
    assert not cluster.ends()
    cluster.plan.graph = []
    cluster.plan.changes = [mock.Mock(action="stop", subject="web1", is_blocked=False)]
    assert not cluster.ends()
    assert cluster.ends(allows_restart=True)


def test_the_maintenance_of_a_later_command_is_left_alone(cluster):
    restart_maintenance.enter_maintenance(NodeAccess(FakeHost(), "n2"))
    assert not cluster.ends()


@pytest.mark.usefixtures("cluster")
def test_no_node_is_restarted_without_the_third_vote(hosts, monkeypatch):
    hosts.shell.access.host = hosts.shell.host
    monkeypatch.setattr(LiveCluster, "wait_until_idle", mock.Mock())
    monkeypatch.setattr(quorum_device, "query_votes", lambda *_: parse("0 0 Qdevice (votes 1)"))
    with pytest.raises(ApplyError, match="gives no vote"):
        daemon_restart.restart(hosts, ["n2"])
    hosts.shell.access.run.assert_not_called()


def test_no_device_is_added_below_an_sbd_without_a_disk(hosts):
    hosts.surveys = {"n1": HostSurvey(node="n1"), "n2": HostSurvey(node="n2", active=frozenset({"sbd"}))}
    hosts.shell.succeeds = lambda _node, command, *_: command != quorum_device.HAS_SBD_DISK
    (error,) = quorum_device.addition_errors(hosts)
    assert error.startswith("n2: sbd runs without a disk")
