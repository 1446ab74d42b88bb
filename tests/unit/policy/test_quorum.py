"""Votes: who goes on after a split, and by how much. What votequorum itself says stands in tests/contract."""

from __future__ import annotations

from itertools import combinations

import pytest

from kvmha.policy import quorum
from kvmha.policy.quorum import QuorumSettings, Voter, VotingDevice, judge_split
from kvmha.policy.quorum.votes import (
    FFSPLIT,
    LMS,
    apply_last_man_standing,
    effective_rules,
    recalculate_quorum,
    whole_cluster,
)
from tests import policy_invariants


def settings(count: int, **more) -> QuorumSettings:
    voters = tuple(Voter(name=f"n{number}", nodeid=number) for number in range(1, count + 1))
    return QuorumSettings(voters=voters, **more)


def partitions(names: list[str]):
    """Yield every way in which nodes can fall into parts."""
    if not names:
        yield []
        return
    first, *rest = names
    for parts in partitions(rest):
        yield [[first], *parts]
        for place, part in enumerate(parts):
            yield [*parts[:place], [first, *part], *parts[place + 1 :]]


def quorate(found: quorum.SplitJudgement) -> list[tuple[str, ...]]:
    return [verdict.part.members for verdict in found.parts if verdict.part.is_quorate]


OPTIONS = [
    {},
    {"wait_for_all": True},
    {"two_node": True},
    {"auto_tie_breaker": True},
    {"auto_tie_breaker": True, "tie_breaker": "highest", "wait_for_all": True},
    {"auto_tie_breaker": True, "tie_breaker": "2 1", "wait_for_all": True},
    {"last_man_standing": True, "wait_for_all": True},
    {"device": VotingDevice(votes=1)},
    {"device": VotingDevice(algorithm=LMS)},
]


@pytest.mark.parametrize("options", OPTIONS, ids=str)
@pytest.mark.parametrize("count", [2, 3, 4, 5])
def test_at_most_one_part_is_quorate_whatever_falls_apart_and_dies(count, options):
    names = [f"n{number}" for number in range(1, count + 1)]
    for size in range(1, count + 1):
        for alive in combinations(names, size):
            for parts in partitions(list(alive)):
                for is_cold in (False, True):
                    policy_invariants.check_split(judge_split(settings(count, **options), parts, is_cold=is_cold))


def test_the_larger_part_goes_on_and_may_fence_the_other():
    found = judge_split(settings(3), [["n1"], ["n2", "n3"]])
    assert quorate(found) == [("n2", "n3")]
    assert [verdict.may_fence for verdict in found.parts] == [False, True]
    assert found.parts[0].said == ("it has 1 of 3 votes, and 2 are needed: it may start and fence nothing",)
    assert "one more failure stops everything" in found.parts[1].said


def test_both_halves_of_a_pair_with_two_node_are_quorate_and_that_is_said():
    found = judge_split(settings(2, two_node=True), [["n1"], ["n2"]])
    assert quorate(found) == [("n1",), ("n2",)]
    assert found.warnings == ("both halves have quorum: only fencing separates them, and the faster one wins",)


def test_the_survivor_of_a_dead_peer_is_quorate_by_two_node_and_not_without():
    assert quorate(judge_split(settings(2, two_node=True), [["n1"]])) == [("n1",)]
    found = judge_split(settings(2), [["n1"]])
    assert (quorate(found), found.down) == ([], ("n2",))
    assert found.warnings == ("no part has quorum: nothing is started or fenced until nodes come back",)


def test_the_last_of_a_pair_is_called_that():
    assert judge_split(settings(2, two_node=True), [["n1"]]).parts[0].said[-1] == "it is the last node"


def test_a_node_that_boots_alone_waits_for_the_others():
    found = judge_split(settings(2, two_node=True), [["n1"]], is_cold=True)
    assert quorate(found) == []
    assert found.parts[0].said == ("wait_for_all: waits for n2 (it has 1 of 2 votes)",)


@pytest.mark.parametrize(
    ("device_alive", "goes_on"), [pytest.param(True, [("n1",)], id="alive"), pytest.param(False, [], id="gone")]
)
def test_a_device_decides_between_two_halves(device_alive, goes_on):
    pair = settings(2, device=VotingDevice(votes=1))
    assert quorate(judge_split(pair, [["n1"], ["n2"]], device_alive=device_alive)) == goes_on
    assert quorate(judge_split(pair, [["n2"]], device_alive=device_alive)) == ([("n2",)] if device_alive else [])


def test_with_lms_one_node_of_three_goes_on_by_the_device():
    assert quorate(judge_split(settings(3, device=VotingDevice(algorithm=LMS)), [["n3"]])) == [("n3",)]
    assert quorate(judge_split(settings(3, device=VotingDevice(votes=1)), [["n3"]])) == []


@pytest.mark.parametrize(
    ("tie_breaker", "goes_on"), [("lowest", "n1"), ("highest", "n2"), pytest.param("2", "n2", id="by-id")]
)
def test_of_two_halves_the_device_votes_for_that_with_its_tie_breaker(tie_breaker, goes_on):
    pair = settings(2, device=VotingDevice(votes=1, tie_breaker=tie_breaker))
    assert quorate(judge_split(pair, [["n1"], ["n2"]])) == [(goes_on,)]


def test_with_lms_the_tie_breaker_of_equal_parts_may_be_in_a_smaller_one():
    five = settings(5, device=VotingDevice(algorithm=LMS))
    assert quorate(judge_split(five, [["n1"], ["n2", "n3"], ["n4", "n5"]])) == [("n1",)]
    assert quorate(judge_split(five, [["n2", "n3"], ["n1", "n4"], ["n5"]])) == [("n1", "n4")]


@pytest.mark.parametrize(
    ("algorithm", "votes", "tie_breaker", "goes_on"),
    [
        (LMS, 3, "lowest", [("n1", "n2")]),
        (LMS, 3, "highest", [("n3", "n4")]),
        (LMS, 3, "3", []),
        (FFSPLIT, 1, "3", [("n3", "n4")]),
    ],
)
def test_halves_of_four_nodes_are_judged_as_a_real_qnetd_votes(algorithm, votes, tie_breaker, goes_on):
    """With lms and a node's id it votes for that node alone: n3 has quorum, and n4 beside it has none."""
    four = settings(4, device=VotingDevice(algorithm=algorithm, votes=votes, tie_breaker=tie_breaker))
    found = judge_split(four, [["n1", "n2"], ["n3", "n4"]])
    assert quorate(found) == goes_on
    assert any("only the node 3 itself" in said for said in found.warnings) is (not goes_on)
    assert quorate(judge_split(four, [["n1", "n2"], ["n3"], ["n4"]])) == [("n1", "n2")]


@pytest.mark.parametrize("votes", [None, 2])
def test_a_device_with_ffsplit_that_has_not_one_vote_never_votes(votes):
    found = judge_split(settings(3, device=VotingDevice(votes=votes)), [["n1", "n2", "n3"]])
    assert found.parts[0].spare == 0
    assert "never votes" in found.warnings[0]


def test_after_the_window_of_last_man_standing_one_more_may_be_lost():
    found = judge_split(settings(5, last_man_standing=True), [["n1", "n2", "n3"]]).parts[0]
    assert (found.spare, found.fatal) == (1, ())
    assert found.said[0] == "it has 3 of 3 votes, and 2 are needed"
    assert found.said[1].endswith("until then it has 3 of 5 votes, and 3 are needed")


def test_last_man_standing_forgets_votes_after_its_window():
    held = effective_rules(settings(4, last_man_standing=True, wait_for_all=True))
    part = recalculate_quorum(
        held, whole_cluster(settings(4, last_man_standing=True, wait_for_all=True)), ["n1", "n2", "n3"]
    )
    assert (part.quorum, apply_last_man_standing(held, part).quorum) == (3, 2)
    assert recalculate_quorum(held, apply_last_man_standing(held, part), ["n1", "n2"]).is_quorate
    assert not recalculate_quorum(held, part, ["n1", "n2"]).is_quorate


def test_spare_counts_the_losses_that_are_survived_one_after_the_other():
    spare = {
        count: judge_split(settings(count), [[f"n{n}" for n in range(1, count + 1)]]).parts[0].spare
        for count in (3, 4, 5)
    }
    assert spare == {3: 1, 4: 1, 5: 2}


def test_a_node_with_more_votes_is_named_when_its_loss_stops_everything():
    voters = (Voter(name="n1", nodeid=1, votes=3), Voter(name="n2", nodeid=2), Voter(name="n3", nodeid=3))
    found = judge_split(QuorumSettings(voters=voters), [["n1", "n2", "n3"]])
    assert found.parts[0].fatal == ("n1",)
    assert "the loss of n1 stops everything" in found.parts[0].said


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        pytest.param(
            {"two_node": True, "device": VotingDevice(votes=1)}, "exclude each other", id="two-node-and-device"
        ),
        pytest.param({"last_man_standing": True, "device": VotingDevice()}, "exclude each other", id="lms-and-device"),
        pytest.param(
            {"expected_votes": 2, "device": VotingDevice()}, "needs quorum.device.votes", id="expected-and-device"
        ),
    ],
)
def test_settings_with_which_corosync_does_not_start_are_named(options, refusal):
    assert refusal in effective_rules(settings(2, **options)).refusal


def test_a_tie_breaker_for_an_odd_number_needs_wait_for_all():
    held = effective_rules(settings(3, auto_tie_breaker=True))
    assert (held.breaks_ties, len(held.notes)) == (False, 1)


def test_a_tie_breaker_that_is_no_number_breaks_no_tie():
    held = settings(4, auto_tie_breaker=True, tie_breaker="\u00b2 nonsense")
    assert quorate(judge_split(held, [["n1", "n2"], ["n3", "n4"]])) == []


def test_a_tie_breaker_that_corosync_drops_does_not_speak_against_a_quorum_device():
    """As corosync 3.1.7 started with it, and disabled auto_tie_breaker."""
    odd = {"auto_tie_breaker": True, "device": quorum.VotingDevice(algorithm="lms", votes=2)}
    assert effective_rules(settings(3, **odd)).refusal == ""
    assert "exclude each other" in effective_rules(settings(3, wait_for_all=True, **odd)).refusal
    assert "exclude each other" in effective_rules(settings(2, **odd)).refusal
