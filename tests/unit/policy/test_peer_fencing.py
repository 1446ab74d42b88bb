"""What DRBD is told of a peer that is away."""

from __future__ import annotations

import itertools

import pytest

from kvmha.policy.drbd import peer_fencing
from kvmha.policy.drbd.peer_data import NodeView
from kvmha.policy.drbd.peer_fencing import CLAIM, CONSTRAIN, FENCE_PEER, GIVE_UP, STEP_DOWN, WAIT, decide_peer_fencing
from kvmha.policy.drbd.replica import Replica, Volume
from tests import policy_invariants

HERE = NodeView(name="n2", is_online=True)


def replica(role="Primary", disk="UpToDate"):
    return Replica(resource="r1", role=role, volumes=(Volume(number=0, minor=0, disk=disk),))


def verdict(seen, node, *, is_quorate=True, why_stale=None, excluded=False, may_shoot=True, **more):
    return decide_peer_fencing(
        seen, node, is_quorate=is_quorate, why_stale=why_stale, excluded=excluded, may_shoot=may_shoot, **more
    )


@pytest.mark.parametrize(
    ("seen", "node", "more", "act", "code"),
    [
        pytest.param(replica(), HERE, {}, CONSTRAIN, 4, id="link-cut"),
        pytest.param(replica(), HERE.replace(is_online=False), {}, CONSTRAIN, 7, id="peer-is-off"),
        pytest.param(replica(), HERE.replace(is_online=False, is_unclean=True), {}, WAIT, 1, id="peer-is-not-fenced"),
        pytest.param(replica(), HERE.replace(is_unclean=True), {}, WAIT, 1, id="peer-is-to-be-fenced"),
        pytest.param(replica(), None, {}, WAIT, 1, id="no-cluster"),
        pytest.param(replica(), HERE, {"is_quorate": False}, WAIT, 1, id="no-quorum"),
        pytest.param(replica(), HERE, {"excluded": True}, GIVE_UP, 6, id="the-peer-was-first"),
        pytest.param(
            replica(), HERE.replace(is_promoted=True), {}, FENCE_PEER, 1, id="both-primary-and-the-guest-here"
        ),
        pytest.param(
            replica(),
            HERE.replace(is_promoted=True),
            {"may_shoot": False},
            WAIT,
            1,
            id="both-primary-and-the-guest-there",
        ),
        pytest.param(
            replica("Secondary"),
            HERE.replace(is_promoted=True),
            {},
            GIVE_UP,
            1,
            id="promotion-while-the-peer-is-promoted",
        ),
        pytest.param(replica(disk="Inconsistent"), HERE, {}, GIVE_UP, 5, id="own-data-are-old"),
        pytest.param(
            replica("Secondary", "Consistent"),
            HERE.replace(is_online=False),
            {"why_stale": "n2 may be newer"},
            GIVE_UP,
            5,
            id="the-peer-may-be-newer",
        ),
        pytest.param(
            replica("Secondary"),
            HERE.replace(is_online=False),
            {"why_stale": "n2 may be newer"},
            GIVE_UP,
            1,
            id="the-peer-may-be-newer-and-the-disk-says-it-is-current",
        ),
        pytest.param(
            replica("Secondary", "Consistent"), HERE.replace(is_online=False), {}, CONSTRAIN, 7, id="the-peer-is-older"
        ),
        pytest.param(None, HERE, {}, GIVE_UP, 1, id="resource-is-down"),
    ],
)
def test_verdict(seen, node, more, act, code):
    given = verdict(seen, node, **more)
    assert (given.act, given.code) == (act, code)
    assert given.reason


@pytest.mark.parametrize(
    ("guest", "acts"),
    [
        ("here", [WAIT, CLAIM, FENCE_PEER, GIVE_UP]),
        ("absent", [STEP_DOWN, STEP_DOWN, FENCE_PEER, STEP_DOWN]),
        ("sent", [WAIT, WAIT, FENCE_PEER, STEP_DOWN]),
        ("in transit", [WAIT, WAIT, WAIT, GIVE_UP]),
        ("unknown", [WAIT, WAIT, FENCE_PEER, GIVE_UP]),
    ],
)
def test_two_primaries_at_first_beside_a_source_in_the_end_and_when_excluded(guest, acts):
    at_first = {"guest": guest, "may_shoot": False}
    changes = ({}, {"is_peer_source": True}, {"may_shoot": True}, {"excluded": True})
    steps = [verdict(replica(), HERE.replace(is_promoted=True), **(at_first | change)) for change in changes]
    assert [step.act for step in steps] == acts
    assert {step.code for step in steps} == {peer_fencing.HANDLER_ERROR, peer_fencing.PEER_IS_PRIMARY}


def test_drbd_is_never_told_that_a_peer_is_gone_which_may_be_running():
    flags = (True, False)
    nodes = [None] + [
        NodeView(name="n2", is_online=online, is_unclean=unclean, is_promoted=promoted)
        for online, unclean, promoted in itertools.product(flags, repeat=3)
    ]
    replicas = [None, *(replica(role, disk) for role in ("Primary", "Secondary") for disk in ("UpToDate", "Failed"))]
    stale = (None, "n2 may be newer")
    for seen, node, quorate, excluded, source, why in itertools.product(replicas, nodes, flags, flags, flags, stale):
        given = verdict(seen, node, is_quorate=quorate, excluded=excluded, may_shoot=source, why_stale=why)
        policy_invariants.check_peer_fencing(given, node, is_quorate=quorate)
        # DRBD takes that for a dead peer, and goes on or promotes (recorded as fence-peer-exit-5-promoting).
        assert not (seen is not None and seen.is_up_to_date and given.code == peer_fencing.UNREACHABLE)
