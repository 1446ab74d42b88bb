"""The mark by which a node leaves the quorum device's vote to its peer, and what is predicted from it."""

from __future__ import annotations

import pytest

from kvmha import LACKS_DATA_MARK
from kvmha.features.apply import corosync_items
from kvmha.features.reconcile import device_vote
from kvmha.policy import quorum
from kvmha.policy.protection.node_points import judge_split
from kvmha.policy.recovery import failover
from kvmha.policy.recovery.failover import FailureEvent
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool
from tests.fakes import FakeHost
from tests.unit.policy.test_survivor import node, pair, replicas

WHOLE = "Quorate: Yes\n1 1 A,V,NMW n1 (local)\n2 1 A,V,NMW n2\n0 1 Qdevice\n"
WINNER = "Quorate: Yes\n1 1 A,V,NMW n1 (local)\n0 1 Qdevice\n"
LOSER = "Quorate: No\n1 1 A,NV,NMW n1 (local)\n0 0 Qdevice (votes 1)\n"

OLD_CONF = "quorum {\n    device {\n        model: net\n        net {\n            host: q\n        }\n    }\n}\n"
HEURISTICS = {
    "quorum device.heuristics.mode": "on",
    "quorum device.heuristics.exec_kvmha": f"/usr/bin/test ! -e {LACKS_DATA_MARK}",
}


def with_scores(*scores, asks=True, is_whole=True):
    device = quorum.VotingDevice(votes=1, asks_for_data=asks)
    return pair(node("n1"), node("n2", is_online=is_whole), device=device, replicas=replicas(*scores))


def is_marked_after(snapshot, votes, *, was_marked):
    host = FakeHost()
    host.write("/proc/sys/kernel/hostname", "n1\n")
    host.commands[corosync_quorumtool.ARGV] = votes
    if was_marked:
        host.write(LACKS_DATA_MARK, "")
    device_vote.update_mark(host, snapshot)
    return host.exists(LACKS_DATA_MARK)


@pytest.mark.parametrize("was_marked", [False, True])
@pytest.mark.parametrize(
    ("scores", "is_marked"),
    [((10, 10000), True), ((None, 1000), True), ((10000, 10), False), ((None, None), False), ((1000, 10000), False)],
)
def test_only_a_node_that_lacks_what_its_peer_has_is_marked(scores, is_marked, was_marked):
    assert is_marked_after(with_scores(*scores), WHOLE, was_marked=was_marked) == is_marked


def test_no_mark_moves_the_vote_once_the_pair_has_split():
    assert not is_marked_after(with_scores(None, 10000), WINNER, was_marked=False)
    assert is_marked_after(with_scores(None, 10000, is_whole=False), LOSER, was_marked=True)


def test_a_lone_survivor_loses_its_mark():
    assert not is_marked_after(with_scores(None, 10000, is_whole=False), WINNER, was_marked=True)


@pytest.mark.parametrize(("asks", "winner"), [(True, "n2"), (False, "n1")])
def test_the_prediction_follows_the_data_where_the_device_does(asks, winner):
    snapshot = with_scores(10, 10000, asks=asks)
    assert failover.predict_failover(snapshot, FailureEvent(cut=("n2",))).acting == (winner,)
    assert failover.predict_failover(snapshot, FailureEvent(dead=("n2",))).acting == ("n1",)


@pytest.mark.parametrize(
    ("asks", "has_timer", "ending"),
    [(True, True, "and will"), (True, False, "on both nodes"), (False, True, "ignores data")],
)
def test_status_promises_the_vote_only_with_heuristics_and_timer(asks, has_timer, ending):
    (point,) = judge_split(with_scores(10, 10000, asks=asks), has_timer=has_timer)
    assert point.said.endswith(ending)
    assert not list(judge_split(with_scores(10000, 10000, asks=asks), has_timer=has_timer))


def test_heuristics_are_reloaded_only_into_a_device_that_is_there():
    assert corosync_items.find_reloaded(HEURISTICS) == HEURISTICS
    assert corosync_items.find_reloaded({**HEURISTICS, "quorum device.model": "net"}) == {}
    conf = corosync_items.replace_fields(OLD_CONF, HEURISTICS)
    texts = (OLD_CONF, conf, conf.replace("mode: on", "mode: sync"))
    assert [corosync_conf.asks_for_data(corosync_conf.parse(text)) for text in texts] == [False, True, False]
