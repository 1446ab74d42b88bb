"""A guest's run state, and whether it runs twice, for each way in which the cluster and libvirt may differ."""

from __future__ import annotations

import pytest

from kvmha.policy.guests.guest import GuestState
from kvmha.policy.guests.run_state import ClusterGuest, LibvirtAnswers, judge_run_state

RUNS = GuestState(state="running", reason="booted")
ASLEEP = GuestState(state="pmsuspended")
PAUSED = GuestState(state="paused", reason="user")
MOVING = GuestState(state="paused", reason="migration")

ON_ONE = ClusterGuest(name="web1", nodes=("n1",))
ON_TWO = ClusterGuest(name="web1", nodes=("n1", "n2"))
MIGRATING = ON_TWO.replace(pending="Migrating")
BLOCKED = ON_TWO.replace(is_blocked=True, is_failed=True, has_failed_migration=True)

NOT_ASKED = LibvirtAnswers()


def seen(answered=("n1", "n2", "n3"), **copies):
    return LibvirtAnswers(answered=answered, copies={"web1": copies})


@pytest.mark.parametrize(
    ("guest", "answers", "expected"),
    [
        (ON_ONE, seen(n1=RUNS), "running"),
        (ON_ONE, seen(n1=PAUSED), "paused"),
        (ON_ONE, seen(n1=ASLEEP), "asleep"),
        (ON_ONE, seen(), "gone"),
        (ON_ONE, seen(n1=RUNS, n3=RUNS), "twice"),
        (ON_ONE, seen(n1=RUNS, n3=PAUSED), "twice"),
        (ON_ONE, seen(("n3",), n3=RUNS), "twice"),
        (ON_ONE, seen(n1=RUNS, n3=MOVING), "running"),
        (ON_ONE.replace(is_lost=True), seen(("n2", "n3")), "lost"),
        (ON_ONE.replace(remark="web1 is paused by an administrator"), NOT_ASKED, "paused"),
        (ON_ONE.replace(remark="web1 is paused by an administrator"), seen(n1=RUNS), "running"),
        (ON_ONE.replace(remark="web1 is suspended by the guest itself"), seen(("n2",)), "asleep"),
        (ON_ONE.replace(remark="web1: service says: the queue is paused"), NOT_ASKED, "running"),
        (ON_TWO, NOT_ASKED, "twice"),
        (MIGRATING, NOT_ASKED, "migrating"),
        (MIGRATING, seen(n1=RUNS, n2=MOVING), "migrating"),
        (MIGRATING, seen(n1=PAUSED, n2=PAUSED), "migrating"),
        (MIGRATING, seen(("n2",), n2=RUNS), "migrating"),
        (MIGRATING, seen(n1=RUNS, n2=RUNS), "twice"),
        (BLOCKED, NOT_ASKED, "blocked"),
        (BLOCKED, seen(("n1",), n1=RUNS), "blocked"),
        (BLOCKED, seen(n1=RUNS, n2=RUNS), "twice"),
    ],
)
def test_the_run_state(guest, answers, expected):
    assert judge_run_state(guest, answers)[0] == expected
