"""Which of the cluster's answers a replica takes from another."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from kvmha.policy.drbd.peer_data import AHEAD, EQUAL, WENT_ON
from kvmha.resources.drbd import cluster_nodes, shared_answer
from kvmha.tools.pacemaker import crm_mon


def lose_peer(act, drbd, state):
    act("monitor")
    drbd.lose_peer()
    drbd.cluster["n2"] = state
    act("monitor")
    drbd.ran.clear()


@pytest.mark.parametrize(("state", "seconds", "asks"), [("unclean", 5, False), ("off", 10, True), ("online", 1, True)])
def test_without_drbds_fencing_only_a_recent_absence_is_shared(host, act, drbd, state, seconds, asks):
    drbd.shown = drbd.shown.replace("resource-and-stonith", "resource-only")
    lose_peer(act, drbd, state)
    host.sleep(seconds)
    act("monitor")
    assert (crm_mon.ARGV in drbd.ran) == asks


def ask_for_another_disk(host):
    shared_answer.query(host, cluster_nodes.STATUS, crm_mon.ARGV, timeout=10)


@pytest.mark.parametrize(
    ("asked_after_s", "notice", "standing"), [(5, "", EQUAL), (5, WENT_ON, AHEAD), (11, "", AHEAD)]
)
def test_another_disks_answer_counts_for_the_time_of_its_question(
    host, act, drbd, known, asked_after_s, notice, standing
):
    drbd.find_peer("Primary")
    lose_peer(act, drbd, "online")
    drbd.words["n2"]["drbd-data-r0"] = notice
    host.sleep(asked_after_s)
    ask_for_another_disk(host)
    host.sleep(7)
    act("monitor")
    assert drbd.ran.count(crm_mon.ARGV) == 1
    assert known().of("n2").standing == standing


def test_a_notice_from_before_the_loss_keeps_no_replica_from_taking_over(host, act, drbd):
    drbd.words["n2"]["drbd-data-r0"] = WENT_ON
    ask_for_another_disk(host)
    drbd.words["n2"].clear()
    host.sleep(1)
    lose_peer(act, drbd, "off")
    assert act("promote") == codes.SUCCESS


def test_a_promotion_takes_no_earlier_answer(act, drbd):
    lose_peer(act, drbd, "off")
    drbd.cluster["n2"] = "online"
    drbd.promoted_on = "n2"
    assert act("promote") == codes.ERR_GENERIC
    assert drbd.role == "Secondary"
