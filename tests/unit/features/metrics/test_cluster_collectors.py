"""The metrics of Pacemaker, corosync, sbd and DRBD, from what the real tools printed."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.features.metrics import cluster_collectors
from kvmha.features.metrics.cluster_collectors import PacemakerCollector
from kvmha.features.metrics.samples import Samples
from kvmha.host import CommandFailed
from kvmha.tools.corosync import corosync_cfgtool, corosync_quorumtool
from kvmha.tools.drbd import LOADED, events_argv
from kvmha.tools.fencing import sbd
from kvmha.tools.pacemaker import cib, crm_mon, crm_mon_report
from tests.drbd_recordings import recorded
from tests.fakes import FakeHost

RECORDED = Path(__file__).parents[3] / "contract/recorded"


@pytest.fixture
def host():
    return FakeHost()


@pytest.fixture
def samples():
    return Samples()


def pacemaker(host):
    return PacemakerCollector(lambda: crm_mon.query_xml(host, timeout=3))


def test_pacemaker_s_nodes_and_resources_have_the_labels_of_ha_cluster_exporter(host, samples):
    host.commands[crm_mon.ARGV] = (RECORDED / "pacemaker-2.1.5/drbd/both.crm_mon.xml").read_text()
    pacemaker(host).collect(host, samples)
    nodes = samples.values["ha_cluster_pacemaker_nodes"]
    assert nodes["n1", "member", "online"] == 1
    assert {status for _node, _kind, status in nodes} == {
        "online", "standby", "standby_onfail", "maintenance", "pending", "unclean", "shutdown", "expected_up", "dc",
    }  # fmt: skip
    resources = samples.values["ha_cluster_pacemaker_resources"]
    drbd = "ocf:kvmha:DRBD", "drbd-web1-clone", "", "true"
    assert resources[(*drbd, "n1", "drbd-web1", "started", "active")] == 1
    assert resources[(*drbd, "n2", "drbd-web1", "started", "active")] == 1
    assert resources["ocf:kvmha:FloatingIP", "", "", "true", "", "vip", "stopped", "active"] == 0
    assert samples.values["ha_cluster_pacemaker_node_attributes"]["n1", "drbd-promotion-score-web1", "10000"] == 1
    assert samples.values["kvmha_pacemaker_running"] == {("n1",): 1}


def test_location_constraints_have_their_scores(samples):
    text = (RECORDED / "pacemaker-2.1.5/cluster/well.cib.xml").read_text()
    cluster_collectors.add_constraints(cib.parse(text), samples)
    constraints = samples.values["ha_cluster_pacemaker_location_constraints"]
    assert constraints["web1-prefers-n1", "n1", "web1", ""] == 100
    assert constraints["fence-n1-not-on-n1", "n1", "fence-n1", ""] == float("-inf")


def test_a_pacemaker_that_is_down_is_a_value(host, samples):
    with pytest.raises(CommandFailed):
        pacemaker(host).collect(host, samples)
    assert samples.values == {"kvmha_pacemaker_running": {("n1",): 0}}


def test_stopped_instances_of_a_clone_are_one_value(samples):
    stopped = '<resource id="disk" resource_agent="ocf:kvmha:DRBD" role="Stopped" active="false" managed="true"/>'
    blocked = stopped.replace("/>", ' blocked="true"/>')
    xml = f'<r><resources><clone id="disks">{blocked}{stopped}</clone></resources></r>'
    cluster_collectors.add_report(crm_mon_report.parse(xml), samples)
    values = {flag: value for (*_labels, flag), value in samples.values["ha_cluster_pacemaker_resources"].items()}
    assert values == {flag: flag == "blocked" for flag in crm_mon_report.RESOURCE_FLAGS}


def test_secrets_and_kvmha_s_own_bookkeeping_are_no_labels(samples):
    names = ("kvmha-fence-proof", "ipmi-password", "site")
    attributes = "".join(f'<attribute name="{name}" value="x"/>' for name in names)
    xml = f'<r><node_attributes><node name="n1">{attributes}</node></node_attributes></r>'
    cluster_collectors.add_report(crm_mon_report.parse(xml), samples)
    assert samples.values["ha_cluster_pacemaker_node_attributes"] == {("n1", "site", "x"): 1}


def test_votes_and_links(host, samples):
    host.commands[corosync_quorumtool.ARGV] = (RECORDED / "corosync-3.1.7/quorumtool").read_text()
    host.commands[corosync_cfgtool.ARGV] = (
        "Local node ID 1, transport knet\nLINK ID 0 udp\n\taddr\t= 10.0.0.1\n\tstatus:\n"
        "\t\tnodeid:          1:\tlocalhost\n\t\tnodeid:          2:\tdisconnected\n"
    )
    cluster_collectors.collect_corosync(host, samples)
    assert samples.values["ha_cluster_corosync_quorate"] == {(): True}
    assert samples.values["ha_cluster_corosync_quorum_votes"] == {
        ("expected_votes",): 3, ("highest_expected",): 3, ("total_votes",): 3, ("quorum",): 2,
    }  # fmt: skip
    assert samples.values["ha_cluster_corosync_member_votes"]["2", "n2", "false"] == 1
    assert samples.values["ha_cluster_corosync_rings"] == {("1.d", "1", "0", "10.0.0.1"): False}
    assert samples.values["ha_cluster_corosync_ring_errors"] == {(): 1}


def test_the_disks_of_sbd(host, samples):
    host.files[sbd.SETTINGS[0]] = b'SBD_DEVICE="/dev/vdc; /dev/vdd;/dev/vde"\n'
    host.devices |= {"/dev/vdc": (253, 32), "/dev/vdd": (253, 48)}
    host.commands[sbd.dump_argv("/dev/vdc")] = "Timeout (watchdog) : 5\nTimeout (msgwait)  : 10\n"
    host.commands[sbd.dump_argv("/dev/vdd")] = (1, "", "not an sbd disk")
    cluster_collectors.collect_sbd(host, samples)
    assert samples.values["ha_cluster_sbd_devices"] == {
        ("/dev/vdc", "healthy"): 1, ("/dev/vdd", "unhealthy"): 1, ("/dev/vde", "unhealthy"): 1,
    }  # fmt: skip
    assert samples.values["ha_cluster_sbd_timeouts"] == {("/dev/vdc", "watchdog"): 5, ("/dev/vdc", "msgwait"): 10}


def test_a_disk_that_this_user_may_not_write_to_is_not_called_unhealthy(host, samples, monkeypatch):
    host.files[sbd.SETTINGS[0]] = b"SBD_DEVICE=/dev/vdc\n"

    def refuse(path, *, write):
        raise PermissionError(13, "Permission denied", path)

    monkeypatch.setattr(host, "try_open", refuse)
    cluster_collectors.collect_sbd(host, samples)
    assert samples.values == {}


@pytest.mark.parametrize(("version", "peer"), [("8.4.11", "0"), ("9.2.16", "1")])
def test_drbd_8_4_and_9_count_the_same(host, samples, version, peer):
    host.files[LOADED] = b""
    host.commands[events_argv(statistics=True)] = recorded(version, "two-volumes-primary", "events2-statistics")
    cluster_collectors.collect_drbd(host, samples)
    assert samples.values["ha_cluster_drbd_resources"]["r0", "Primary", "0", "uptodate"] == 1
    assert samples.values["ha_cluster_drbd_read"]["r0", "1"] == 20440
    assert samples.values["ha_cluster_drbd_quorum"]["r0", "0"] == 1
    assert samples.values["ha_cluster_drbd_connections"]["r0", peer, "Secondary", "0", "uptodate"] == 1
    assert samples.values["ha_cluster_drbd_connections_sync"]["r0", peer, "0"] == 100
    assert samples.values["ha_cluster_drbd_connections_sent"]["r0", peer, "0"] == 20440


def test_a_node_without_drbd_has_no_values_of_it(host, samples):
    cluster_collectors.collect_drbd(host, samples)
    assert samples.values == {}


def test_crm_mon_s_answer_changes_with_the_cluster_and_not_with_the_clock(host):
    text = (RECORDED / "pacemaker-2.1.5/crm_mon.xml").read_text()
    assert text.count("03:24:58") == 2
    answers = []
    for now in (text, text.replace("03:24:58", "03:25:13"), text.replace('role="Started"', 'role="Stopped"', 1)):
        host.commands[crm_mon.ARGV] = now
        answers.append(crm_mon.query_xml(host, timeout=3))
    assert answers[0] == answers[1] != answers[2]
    assert crm_mon_report.parse(answers[0]) == crm_mon_report.parse(text)
