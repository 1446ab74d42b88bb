"""What is requested for the controller. The simulation has the same with the real scheduler."""

from __future__ import annotations

import pytest

from kvmha.nodes import fencing_request
from kvmha.tools.corosync import corosync_quorumtool
from kvmha.tools.pacemaker import crm_mon, planned_fencings
from tests.fakes import FakeHost

STATUS = """<pacemaker-result><summary><current_dc with_quorum="true"/></summary>
<nodes><node name="n1" online="true" unclean="true"/><node name="n2" online="false" unclean="true"/></nodes>
<fence_history>{}</fence_history></pacemaker-result>"""

GRAPH = """<transition_graph stonith-timeout="2min"><synapse><action_set>
<crm_event operation="stonith" on_node="n2" on_node_uuid="2">
<attributes CRM_meta_stonith_action="reboot" CRM_meta_priority_fencing_delay="10"/></crm_event>
</action_set></synapse></transition_graph>"""

TIMES = ("--timeout", "120", "--delay", "10", "--tolerance", "10")
REBOOT = ("stonith_admin", "--reboot", "n2", *TIMES, "--tag", "kvmha-lost-node")


@pytest.fixture
def host(mocker):
    host = FakeHost()
    host.graph = GRAPH
    host.call_aside = lambda call: call()
    host.commands[crm_mon.ARGV] = STATUS.format("")
    host.commands[corosync_quorumtool.ARGV] = "Quorate: Yes\n 1 1 n1 (local)\n"
    host.commands[REBOOT] = ""
    host.start_unit = mocker.patch("kvmha.tools.systemd.systemctl.queue_start")
    mocker.patch.object(
        planned_fencings, "query", side_effect=lambda _host, timeout: planned_fencings.parse(host.graph)
    )
    return host


def request(host):
    fencing_request.request(host)
    return [argv for argv in host.ran if argv[0] == "stonith_admin"]


def test_a_lost_node_is_fenced_with_the_delay_of_the_scheduler(host):
    assert request(host) == [REBOOT]
    assert host.start_unit.call_args.args[1:] == ("kvmha-after-fencing.service",)


@pytest.mark.parametrize(("code", "is_logged"), [(1, True), (5, False)])
def test_a_service_that_is_not_installed_is_no_error(host, mocker, code, is_logged):
    mocker.stop(host.start_unit)
    host.commands["systemctl", "start", "--no-block", "kvmha-after-fencing.service"] = (code, "", "Failed to start")
    log = mocker.patch("kvmha.host.system_log.write")
    assert request(host) == [REBOOT]
    assert ("cannot start" in str(log.call_args_list)) == is_logged


def test_the_service_that_tells_people_starts_although_the_fencing_fails(host):
    host.commands[REBOOT] = (1, "", "No route to host")
    request(host)
    assert host.start_unit.call_count == 1


def test_not_if_only_the_cib_still_has_quorum(host):
    host.commands[corosync_quorumtool.ARGV] = (2, "Quorate: No\n 1 1 n1 (local)\n", "")
    assert request(host) == []


def test_not_if_the_quorum_of_corosync_counts_that_node(host):
    host.commands[corosync_quorumtool.ARGV] += " 2 1 n2\n"
    assert request(host) == []


def test_not_while_somebody_else_fences_it(host):
    host.commands[crm_mon.ARGV] = STATUS.format('<fence_event target="n2" action="off" status="pending"/>')
    assert request(host) == []


@pytest.mark.parametrize(("old", "new"), [("crm_event", "pseudo_event"), ("reboot", "on"), ('"2"', '"n2"')])
def test_not_if_the_scheduler_takes_the_power_of_no_member(host, old, new):
    host.graph = GRAPH.replace(old, new)
    assert request(host) == []


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90", 90), ("90s", 90), ("PT1M30S", 90), ("90000ms", 90), ("3minutes", 180), ("120seconds", 120),
        ("1.5min", 60), ("90.5s", 90), ("1h30m", 3600), ("", 60), ("soon", 60),
    ],
)  # fmt: skip
def test_action_and_timeout_are_those_of_the_cluster(text, seconds):
    (fencing,) = planned_fencings.parse(GRAPH.replace("2min", text).replace("reboot", "off"))
    assert fencing.argv[1:5] == ("--fence", "n2", "--timeout", str(seconds))


@pytest.mark.parametrize(("lock", "is_started"), [(1, True), (None, False), (OSError(30, "Read-only"), True)])
def test_one_process_requests_unless_there_can_be_no_lock(host, mocker, lock, is_started):
    host.lock = mocker.Mock(side_effect=[lock])
    host.start = mocker.Mock()
    fencing_request.start(host)
    assert host.start.called == is_started


def test_such_a_fencing_counts_as_one_of_the_cluster():
    status = crm_mon.parse(STATUS.format('<fence_event client="(null).kvmha-lost-node.712"/>'))
    assert status.fencings[0].is_by_cluster
