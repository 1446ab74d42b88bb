"""What should run and does not: told of each kind of resource, with the reason, and of nothing that is kept stopped."""

from __future__ import annotations

import pytest

from kvmha.policy import protection
from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import (
    ADDRESS,
    FENCING,
    INFINITY,
    REPLICA,
    FailedOperation,
    LocationScore,
    Resource,
)
from kvmha.problem import BAD, REDUCED, WELL
from tests.unit.policy.test_protection import FENCES, NODES, NOW, WEB1, WHOLE

OFF = WEB1.replace(nodes=())
VIP = Resource(name="vip", agent="a", kind=ADDRESS, nodes=())
DISK = Resource(name="disk", agent="a", kind=REPLICA, nodes=("n1", "n2"), is_clone=True, clone_max=2)
FAILED = FailedOperation(resource="web1", node="n1", operation="start", rc=1, reason="no x")
LOST = (NODES[0].replace(is_online=False, is_unclean=True), *NODES[1:])


def with_resources(*resources, **changes):
    return WHOLE.replace(resources=(*FENCES, *resources), **changes)


def found(snapshot, starting=()):
    return {each.name: (each.code, each.said) for each in stopped_resources.find_stopped(snapshot, starting)}


def level(snapshot):
    levels = {each.name: each.level for each in protection.judge_protection(snapshot, now=NOW).points}
    return levels.get("resources", WELL)


def test_all_that_runs_is_well():
    assert (found(WHOLE), level(WHOLE)) == ({}, WELL)


@pytest.mark.parametrize(
    ("snapshot", "name", "said"),
    [
        pytest.param(
            with_resources(
                OFF.replace(utilization={"host_memory": 256}), properties={"placement-strategy": "balanced"}
            ),
            "web1", "n1: short of 256 of the utilization host_memory for web1", id="a-utilization-that-no-node-offers",
        ),
        pytest.param(
            with_resources(
                VIP.replace(utilization={"host_memory": 256}), properties={"placement-strategy": "balanced"}
            ),
            "vip", "n1: short of 256 of the utilization host_memory for vip", id="the-same-of-what-is-no-guest",
        ),
        pytest.param(
            with_resources(OFF, failures=(FAILED,)),
            "web1", "n1: start failed (no x)", id="a-start-that-failed",
        ),
        pytest.param(
            with_resources(OFF, VIP.replace(requires=("web1",))), "vip", "cannot run without web1", id="what-it-needs"
        ),
        pytest.param(
            with_resources(DISK, OFF.replace(requires_promoted=("disk",))),
            "web1", "cannot run without disk, which is promoted nowhere", id="what-has-to-be-promoted",
        ),
        pytest.param(with_resources(DISK.replace(nodes=("n1",))), "disk", "does not run on n2", id="an-instance"),
        pytest.param(with_resources(OFF, is_quorate=False), "web1", "no quorum", id="no-quorum"),
        pytest.param(WHOLE.replace(nodes=LOST), "web1", "n1 is lost and not fenced", id="on-a-node-that-is-lost"),
        pytest.param(
            with_resources(
                VIP, preferences=tuple(
                    LocationScore(id="b", resource="vip", node=node.name, score=-INFINITY) for node in NODES
                ),
            ),
            "vip", "n1: a location constraint bans vip", id="banned",
        ),
        pytest.param(
            with_resources(OFF, nodes=tuple(node.replace(is_standby=True) for node in NODES)),
            "web1", "no node is online and may run it", id="all-nodes-in-standby",
        ),
    ],
)  # fmt: skip
def test_what_should_run_and_does_not_is_bad_with_the_reason(snapshot, name, said):
    code, reason = found(snapshot)[name]
    assert (code, said in reason) == (stopped_resources.DOWN, True), reason
    status = protection.judge_protection(snapshot, now=NOW)
    assert (level(snapshot), status.level) == (BAD, BAD)
    assert all(said in guest.said for guest in status.guests if guest.name == name)


@pytest.mark.parametrize(
    "resources",
    [
        pytest.param([OFF.replace(target_role="Stopped")], id="disabled"),
        pytest.param([OFF.replace(target_role="Stopped"), VIP.replace(requires=("web1",))], id="follows-a-disabled"),
        pytest.param(
            [
                DISK.replace(is_kept_unpromoted=True), OFF.replace(requires_promoted=("disk",)),
                VIP.replace(requires=("web1",)),
            ],
            id="follows-one-that-is-kept-unpromoted",
        ),
        pytest.param([OFF.replace(lacks_ticket="site-a")], id="the-ticket-is-elsewhere"),
        pytest.param([OFF.replace(is_orphaned=True)], id="not-configured-any-more"),
        pytest.param([Resource(name="fence-x", agent="stonith:x", kind=FENCING)], id="fence-device"),
        pytest.param([DISK.replace(nodes=(), clone_max=0)], id="a-clone-of-nothing"),
    ],
)  # fmt: skip
def test_what_is_kept_stopped_is_no_fault(resources):
    assert found(with_resources(*resources)) == {}


def test_an_instance_is_not_missed_on_a_node_that_was_emptied_or_is_gone():
    for changes in ({"is_standby": True}, {"is_online": False}, {"is_maintenance": True}):
        nodes = (NODES[0], NODES[1].replace(**changes), NODES[2])
        banned = (LocationScore(id="b", resource="disk", node="n3", score=-INFINITY),)
        there = with_resources(DISK.replace(nodes=("n1",)), nodes=nodes, preferences=banned)
        assert found(there) == {}


def test_a_rule_for_promoted_instances_keeps_no_other_from_a_node():
    banned = (LocationScore(id="b", resource="disk", node="n2", score=-INFINITY, role="Promoted"),)
    there = with_resources(DISK.replace(nodes=("n1",)), preferences=banned)
    assert "does not run on n2" in found(there)["disk"][1]


def test_what_is_about_to_start_or_not_managed_is_reduced_only():
    assert found(with_resources(OFF), ["web1"])["web1"][0] == stopped_resources.STARTING
    assert level(with_resources(OFF.replace(is_managed=False))) == REDUCED
    # What waits for the fencing of another node may wait for ever.
    assert found(with_resources(OFF, nodes=LOST), ["web1"])["web1"][0] == stopped_resources.DOWN


def test_a_guest_on_a_node_that_is_lost_is_not_running_and_gets_no_forecast():
    (guest,) = protection.judge_protection(WHOLE.replace(nodes=LOST), now=NOW).guests
    assert (guest.state, guest.usual_s) == ("lost", None)
