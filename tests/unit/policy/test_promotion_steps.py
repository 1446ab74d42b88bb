"""Each row of the table of a promotion."""

from __future__ import annotations

import itertools

import pytest

from kvmha.policy.drbd import promotion_steps as steps
from kvmha.policy.drbd.peer_data import NodeView
from kvmha.policy.drbd.promotion_steps import PromotionProgress, decide_promotion
from kvmha.policy.drbd.replica import Peer, PeerVolume, Replica

VOLUMES = (PeerVolume(number=0, replication="Established", disk="UpToDate"),)
PEER = Peer(name="n2", connection="Connected", role="Secondary", volumes=VOLUMES)
IN_STEP = Replica(resource="r0", role="Secondary", peers=(PEER,))
PROMOTED = IN_STEP.replace(role="Primary")
BESIDE_PRIMARY = IN_STEP.replace(peers=(PEER.replace(role="Primary"),))
ALONE = IN_STEP.replace(peers=(Peer(name="n2", connection="Connecting"),))

LOST = (NodeView(name="n2", is_online=False, is_unclean=True),)
FENCED = (NodeView(name="n2", is_online=False),)

PATIENT = {"failure": "busy", "has_forbidden_two": True, "patience_s": 30.0}


@pytest.mark.parametrize(
    ("replica", "nodes", "progress", "time_left_s", "act"),
    [
        (PROMOTED, None, {}, 60, steps.DONE),
        pytest.param(PROMOTED, None, {"is_retry": True}, 60, steps.PROMOTE, id="a-device-may-be-left"),
        (BESIDE_PRIMARY, None, {}, 60, steps.FORBID_TWO),
        (BESIDE_PRIMARY, None, {"refusal": "stale"}, 60, steps.FORBID_TWO),
        (BESIDE_PRIMARY, None, {"has_forbidden_two": True}, 60, steps.PROMOTE),
        (BESIDE_PRIMARY, None, {"source": "n2"}, 60, steps.PROMOTE),
        (ALONE, LOST, {"refusal": "unfenced", "waited_s": 99.0}, 60, steps.AWAIT_FENCING),
        (ALONE, LOST, {"refusal": "unfenced"}, 1, steps.GIVE_UP),
        (ALONE, LOST, {"failure": "refused", "waited_s": 10.0}, 60, steps.GIVE_UP),
        (ALONE, FENCED, {"refusal": "stale", "waited_s": 9.9}, 60, steps.RETRY),
        (ALONE, FENCED, {"refusal": "stale", "waited_s": 10.0}, 60, steps.GIVE_UP),
        (IN_STEP, None, {"failure": "busy"}, 60, steps.RETRY),
        (IN_STEP, None, {"failure": "busy"}, 0, steps.GIVE_UP),
        (BESIDE_PRIMARY, None, {**PATIENT, "waited_s": 29.0}, 60, steps.RETRY),
        (BESIDE_PRIMARY, None, {**PATIENT, "waited_s": 30.0}, 60, steps.GIVE_UP),
        pytest.param(IN_STEP, None, {**PATIENT, "waited_s": 10.0}, 60, steps.GIVE_UP, id="no-peer-to-wait-for"),
        (ALONE, FENCED, {}, 60, steps.PROMOTE_ALONE),
        (ALONE, FENCED, {"has_forbidden_two": True}, 60, steps.PROMOTE),
        (ALONE, FENCED, {"source": "n2"}, 60, steps.PROMOTE),
        (IN_STEP, None, {}, 0, steps.PROMOTE),
    ],
)
def test_each_row(replica, nodes, progress, time_left_s, act):
    assert decide_promotion(replica, nodes, PromotionProgress(**progress), time_left_s=time_left_s) == act


def test_drbd_is_never_asked_against_a_refusal():
    replicas = (IN_STEP, PROMOTED, BESIDE_PRIMARY, ALONE)
    cases = itertools.product(replicas, (None, LOST, FENCED), ("", "n2"), (0.0, 99.0), (0, 1, 60), *[(False, True)] * 2)
    for replica, nodes, source, waited_s, time_left_s, is_retry, has_forbidden in cases:
        progress = PromotionProgress(
            refusal="stale", source=source, waited_s=waited_s, is_retry=is_retry, has_forbidden_two=has_forbidden
        )
        act = decide_promotion(replica, nodes, progress, time_left_s=time_left_s)
        assert act not in (steps.PROMOTE, steps.PROMOTE_ALONE)
