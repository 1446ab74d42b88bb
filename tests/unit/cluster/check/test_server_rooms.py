"""Clusters in two server rooms: layouts that do not survive the loss of one, and a line that was really delayed."""

from __future__ import annotations

import pytest

from kvmha.cluster import check
from kvmha.cluster.check import server_rooms
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.facts import facts_from_description
from kvmha.policy.hosts.node_facts import NodeFacts, parse_node_facts
from kvmha.record import plain
from kvmha.tools.corosync import corosync_cmapctl
from tests.unit.cluster.check import examples
from tests.unit.cluster.check.breaks_rooms import rooms
from tests.unit.cluster.description.rooms import DEVICE, DRBD, LMS, SBD_DISK, WATCHDOG, describe


def found(text):
    report = check.check(facts_from_description(cluster_yaml.parse(text, "cluster.yaml")), server_rooms.RULES)
    return {(finding.code.removeprefix("server-room-"), *finding.subjects) for finding in report.findings}


A = "server room a (n1)"
B = "server room b (n2)"
AA = "server room a (n1, n2)"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param(describe("ab", DEVICE, WATCHDOG), set(), id="a pair as it should be"),
        pytest.param(describe("ab", SBD_DISK), set(), id="a pair with a shared disk"),
        pytest.param(describe("ab"), {("fencing", A), ("fencing", B)}, id="a pair with controllers alone"),
        pytest.param(describe("aa"), set(), id="one room"),
        pytest.param(
            describe("ab", DEVICE.replace("}}", ", room: a}}"), WATCHDOG), {("votes", A)}, id="the device in a room"
        ),
        pytest.param(describe("aab", WATCHDOG), {("votes", AA)}, id="two of three votes"),
        pytest.param(describe("aab", LMS, WATCHDOG), set(), id="the device makes up for them"),
        pytest.param(
            describe("aab", WATCHDOG, DRBD % "n1, n2"), {("votes", AA), ("replicas", "DRBD r0")}, id="replicas"
        ),
        pytest.param(describe("aab", LMS, WATCHDOG, DRBD % "n1, n3"), set(), id="a replica in each"),
        pytest.param(
            describe("aab", LMS, WATCHDOG, DRBD % "n1, n3], diskless: [n2"),
            {("replicas", "DRBD r0")},
            id="DRBD's votes",
        ),
        pytest.param(describe("abc", WATCHDOG, DRBD % "n1, n2], diskless: [n3"), set(), id="a third room decides"),
    ],
)
def test_a_layout_that_does_not_survive_the_loss_of_a_room_is_named(text, expected):
    assert found(text) == expected


@pytest.mark.parametrize(
    ("replicas", "voters", "lost", "has_quorum"),
    [("12", "12", "1", False), ("12", "1234", "13", False), ("123", "1234", "34", True), ("123", "12345", "12", False)],
)
def test_drbd_counts_hosts_without_a_disk_only_at_a_tie(replicas, voters, lost, has_quorum):
    assert server_rooms._has_drbd_quorum(replicas, voters, lost) == has_quorum


def test_a_watchdog_that_no_fencing_level_names_is_never_tried():
    facts = facts_from_description(cluster_yaml.parse(describe("ab", DEVICE, WATCHDOG), "cluster.yaml"))
    levels = tuple(level for level in facts.cib.levels if (level.target, *level.devices) != ("n2", "watchdog"))
    report = check.check(facts.replace(cib=facts.cib.replace(levels=levels)), server_rooms.RULES)
    assert [(finding.code, finding.subjects) for finding in report.findings] == [("server-room-fencing", (B,))]


@pytest.fixture
def delayed(checkout):
    """Return what knet has measured where a relay delayed link 0 by 75 ms each way, and link 1 was a cable."""
    recorded = checkout / "tests/contract/recorded/corosync-3.1.7/cmapctl-stats-delayed"
    return corosync_cmapctl.parse_round_trips(recorded.read_text())


def test_a_real_delay_is_told_with_its_numbers_and_the_remedy_mends_it(delayed):
    assert [(trip.nodeid, trip.link, trip.ms) for trip in delayed] == [(2, 0, 152.234), (2, 1, 0.187)]

    def judge(*lines):
        text = describe("ab", SBD_DISK, "drbd: [{name: r0, minor: 0, disk: /dev/vg0/r0, port: 7788}]", *lines)
        facts = facts_from_description(cluster_yaml.parse(text, "cluster.yaml"))
        report = check.check(facts.replace(nodes=(NodeFacts(node="n1", round_trips=delayed),)), server_rooms.RULES)
        assert report.unknown == ()
        return {finding.code.removeprefix("server-room-"): finding for finding in report.findings}

    before = judge("replication: {link: 0}")
    assert before["corosync"].subjects == ("link 0",)
    assert before["corosync"].chain == (
        "n1 to n2 152.2 ms x 4 = 609 ms > token 2000 ms, sent again after 476 ms; consensus 600 ms"
    )
    assert before["drbd"].chain == "n1 to n2 on link 0: 152.2 ms x 4 = 609 ms > ping-timeout 500 ms"
    assert "makes 7 a second at most" in before["writes-slow"].said
    timing = before["corosync"].yaml.partition(", without")[0]
    assert set(judge(timing, before["drbd"].yaml.replace("}", ", link: 0}"))) == {"writes-slow"}
    assert set(judge(timing, "replication: {link: 1}")) == set()


def test_a_slow_link_within_a_room_is_not_taken_for_the_line():
    facts = examples.facts("watchdog", rooms("a", "a", "b"))
    first = facts.nodes[0]
    trips = tuple(trip.replace(ms=900) if trip.nodeid == 2 else trip for trip in first.round_trips)
    report = check.check(facts.replace(nodes=(first.replace(round_trips=trips), *facts.nodes[1:])), server_rooms.RULES)
    assert [finding.code for finding in report.findings] == ["server-room-votes"]


def test_a_cluster_without_drbd_misses_no_round_trip_for_it():
    facts = facts_from_description(cluster_yaml.parse(describe("ab", SBD_DISK), "cluster.yaml"))
    report = check.check(facts.replace(nodes=(NodeFacts(node="n1"),)), server_rooms.RULES)
    assert [unknown.code for unknown in report.unknown] == ["server-room-corosync"]


def test_round_trips_travel_with_the_facts(delayed):
    facts = NodeFacts(node="n1", round_trips=delayed)
    assert parse_node_facts(plain(facts)) == facts
