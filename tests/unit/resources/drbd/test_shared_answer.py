"""Which of the cluster's answers a replica takes from another."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from kvmha.tools.pacemaker import crm_mon


def lose_peer(act, drbd, state):
    act("monitor")
    drbd.lose_peer()
    drbd.cluster["n2"] = state
    act("monitor")
    drbd.ran.clear()


@pytest.mark.parametrize(("state", "seconds", "asks"), [("unclean", 5, False), ("off", 10, True), ("online", 1, True)])
def test_a_monitor_takes_only_a_recent_answer_that_the_peer_is_away(host, act, drbd, state, seconds, asks):
    lose_peer(act, drbd, state)
    host.sleep(seconds)
    act("monitor")
    assert (crm_mon.ARGV in drbd.ran) == asks


def test_a_promotion_takes_no_earlier_answer(act, drbd):
    lose_peer(act, drbd, "off")
    drbd.cluster["n2"] = "online"
    drbd.promoted_on = "n2"
    assert act("promote") == codes.ERR_GENERIC
    assert drbd.role == "Secondary"
