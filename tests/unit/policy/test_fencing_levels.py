"""The model of a node's fencing, against the rules of pacemaker-fenced."""

import pytest

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, NodeFenceDevice
from kvmha.policy.fencing import fencing_levels as model


def device(name, agent, level, **times):
    times = {"usual_s": 3.0, "most_s": 27.0, "timeout_s": 60.0, "delay_most_s": times.get("delay_s", 0.0), **times}
    return NodeFenceDevice(name=name, agent=agent, level=level, **times)


KDUMP = device("kdump", "fence_kdump", 1, usual_s=60.0, most_s=60.0)
CONTROLLER = device("bmc", "fence_ipmilan", 2)
STRIPS = (device("a", "fence_apc_snmp", 3, usual_s=2.0), device("b", "fence_apc_snmp", 3, usual_s=2.0))
RACK = model.group_levels((*STRIPS, KDUMP, CONTROLLER))


@pytest.mark.parametrize(
    ("lost", "names", "failed", "least_s", "usual_s"),
    [
        ((), ("kdump",), [], 60, 60),
        (model.NODE_LOST, ("bmc",), ["kdump"], 63, 63),
        (model.MAINS_LOST, ("a", "b"), ["kdump", "bmc"], 64, 60 + 54 + 4),
        (model.ROOM_LOST, None, ["kdump", "bmc", "a"], 60, 60 + 54 + 54),
    ],
)
def test_a_fencing_takes_the_time_of_the_levels_that_fail_first(lost, names, failed, least_s, usual_s):
    course = model.predict_course(RACK, lost)
    assert (course.level and course.level.names) == names
    assert [each.name for each in course.failed] == failed
    assert (course.least_s, course.usual_s) == (least_s, usual_s)


def test_a_strip_in_the_level_of_the_controller_does_not_help_without_mains():
    levels = model.group_levels((CONTROLLER, STRIPS[0].replace(level=2)))
    assert model.predict_course(levels, model.MAINS_LOST).level is None


def test_the_worst_case_is_the_last_level_after_the_timeouts_of_all_others():
    assert model.worst_case_s(RACK) == 60 + 60 + 2 * 27
    assert model.worst_case_s(model.group_levels((CONTROLLER,))) == 27
    assert model.worst_case_s(model.group_levels((CONTROLLER, KDUMP.replace(level=3)))) == 27


def test_no_level_is_tried_after_the_watchdog():
    assert model.worst_case_s(model.group_levels((model.watchdog_device(1, 10.0), CONTROLLER))) == 10


@pytest.mark.parametrize(("wait_s", "failure_s"), [(20, 40), (35, 60), (45, 45)])
def test_kdump_is_run_again_while_most_of_its_timeout_is_left(wait_s, failure_s):
    assert model.failure_s(KDUMP.replace(most_s=wait_s)) == failure_s


def test_a_silent_redfish_controller_takes_pacemakers_whole_timeout():
    assert model.failure_s(CONTROLLER) == 54
    assert model.failure_s(CONTROLLER.replace(agent="fence_redfish")) == 60


def test_each_device_waits_for_its_delay_and_the_node_runs_until_the_last_has_switched_off():
    strips = (each.replace(delay_s=2.0, delay_most_s=2.0, off_s=1.0) for each in STRIPS)
    course = model.predict_course(model.group_levels(strips))
    assert (course.begins_s, course.off_s, course.usual_s) == (2, 6, 8)


def test_a_device_that_only_permits_does_not_begin_the_fencing():
    ping = device("ping", "fence_heuristics_ping", 2, usual_s=1.0)
    level = model.group_levels((ping, CONTROLLER.replace(delay_s=5.0, delay_most_s=5.0)))[0]
    assert model.predict_course((level,)).begins_s == 6
    assert [each.name for each in level.switches] == ["bmc"]
    assert not level.is_empty_promise
    assert model.group_levels((ping,))[0].is_empty_promise


def test_the_first_level_with_switches():
    assert model.find_switching_level(RACK).number == 2
    assert model.find_switching_level(model.group_levels((KDUMP, model.watchdog_device(2, 10.0)))) is None


def test_the_priority_delay_is_lost_without_level_1():
    assert model.takes_priority_delay(RACK)
    assert not model.takes_priority_delay(RACK[1:])
    assert model.takes_priority_delay(model.group_levels((CONTROLLER.replace(is_alternative=True),)))


@pytest.mark.parametrize(("number", "names"), [(0, [("bmc",), ("watchdog",)]), (2, [("bmc", "watchdog")])])
def test_a_snapshot_has_the_watchdog_in_its_level(number, names):
    node = Node(name="n1", fencing=(CONTROLLER,), has_watchdog_fencing=True, watchdog_level=number)
    levels = model.list_levels(ClusterSnapshot(nodes=(node,), properties={"stonith-watchdog-timeout": "10000ms"}), "n1")
    assert [level.names for level in levels] == names
    assert levels[-1].devices[-1].usual_s == 10


@pytest.mark.parametrize(
    ("targets", "chosen"),
    [
        (["pattern:^n", "n1"], "n1"),
        (["n2", "N1"], "N1"),
        (["pattern:^m", "pattern:[[:digit:]]$"], "pattern:[[:digit:]]$"),
        (["pattern:(", "attribute:rack=2", "attribute:rack=1"], "attribute:rack=1"),
        (["n10"], None),
    ],
)
def test_a_node_has_the_levels_of_one_target(targets, chosen):
    assert model.select_target(targets, "n1", {"rack": "1"}) == chosen
