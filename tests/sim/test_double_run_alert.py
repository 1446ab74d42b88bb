"""The watch tells people of a guest that runs twice, with nothing enabled, and asks nobody while all is in order."""

from __future__ import annotations

import pytest

from kvmha.cluster.state.node_domains import NodeDomains
from tests.sim import clusters
from tests.sim.guest_stories import virsh
from tests.sim.guests import STOP
from tests.sim.test_needless_restarts import alerts
from tests.sim.test_status import find_process, run, start_copy
from tests.sim.test_unknown_domains import DISK, create, world  # noqa: F401 (a fixture)
from tests.sim.tools import timers


def list_alerts(cluster):
    return alerts(cluster, "double-run")


def test_a_second_copy_is_told_once_with_its_remedy_and_again_if_it_returns():
    cluster = clusters.three_nodes()
    process = find_process(cluster, "web1")
    for count in (1, 2):
        start_copy(cluster, "n3", "web1")
        timers.wait_for_watch(cluster)
        assert len(list_alerts(cluster)) == count
        cluster.sleep(60)
        virsh(cluster, "n3", "destroy", "web1")
        timers.wait_for_watch(cluster)
    first, second = list_alerts(cluster)
    assert first == second
    assert first.startswith("web1 runs on more than one node (n1, n3)")
    assert "on n3: virsh destroy web1" in first
    assert process.is_alive


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_a_domain_of_another_name_is_told_only_if_it_writes_to_a_guest_s_disk(world, node):  # noqa: F811
    create(world, node, "harmless")
    timers.wait_for_watch(world)
    assert not list_alerts(world)
    create(world, node, "test", DISK)
    timers.wait_for_watch(world)
    (sentence,) = list_alerts(world)
    assert f"the domain test on {node}, which the cluster does not know, writes to {DISK}" in sentence
    virsh(world, node, "destroy", "test")


def test_a_copy_on_a_node_whose_cluster_is_stopped_is_told_by_one_other_node():
    cluster = clusters.three_nodes()
    for unit in ("pacemaker", "corosync"):
        run(cluster, "n3", "systemctl", "stop", unit)
    cluster.settle()
    start_copy(cluster, "n3", "web1")
    cluster.sleep(620)
    (sentence,) = list_alerts(cluster)
    assert "on n3: virsh destroy web1" in sentence
    virsh(cluster, "n3", "destroy", "web1")


def test_the_only_copy_of_a_stopped_guest_is_no_double_run():
    cluster = clusters.three_nodes()
    cluster.guests.allow("db1", STOP)
    cluster.kvmha("n1", "guest stop db1", rc=0)
    start_copy(cluster, "n3", "db1")
    timers.wait_for_watch(cluster)
    assert not list_alerts(cluster)
    virsh(cluster, "n3", "destroy", "db1")


def test_no_libvirt_is_asked_while_each_domain_is_where_the_cluster_has_it(monkeypatch):
    cluster = clusters.three_nodes()
    cluster.kvmha("n1", "migrate web1 n3", rc=0)
    questions = []
    with monkeypatch.context() as patch:
        patch.setattr(NodeDomains, "query", lambda *args, **_how: questions.append(args))
        for node in cluster.nodes:
            cluster.kvmha(node, "cluster watch", rc=0)
    assert (questions, list_alerts(cluster)) == ([], [])
