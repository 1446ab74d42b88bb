"""The monitor of DRBD and the start of a guest run at the same time, and both write the promotion score."""

from __future__ import annotations

import queue
import random
import threading

import pytest

from kvmha.host import CommandTimeout
from kvmha.policy.drbd.replica import dual_primary_mark
from kvmha.resources.drbd import DRBD, held_mark, promote, promotion_score
from kvmha.resources.drbd.held_role import HeldRole
from kvmha.tools.systemd import systemctl

SCORE = "drbd-promotion-score-r0"
PLAIN_CLONE = {"clone_max": "2"}


def run_by_turns(host, seed, *actions):
    """Run actions side by side: before and after each command, chance decides which one continues."""
    run = host.run
    locks = set()
    paused = queue.Queue()
    codes = []

    def pause():
        turn = threading.Event()
        paused.put(turn)
        turn.wait()

    def run_command(*argv, **options):
        pause()
        done = run(*argv, **options)
        pause()
        return done

    def lock(path, *, timeout):
        while path in locks:
            pause()
        locks.add(path)
        return path

    def run_one(action):
        pause()
        try:
            codes.append(action())
        finally:
            paused.put(None)

    with pytest.MonkeyPatch.context() as patch:
        for name, double in {"run": run_command, "lock": lock, "unlock": locks.discard}.items():
            patch.setattr(host, name, double)
        turns = []
        chance = random.Random(seed)
        for action in actions:
            threading.Thread(target=run_one, args=(action,), daemon=True).start()
            turns.append(paused.get())
        while turns:
            turns.pop(chance.randrange(len(turns))).set()
            turns += filter(None, [paused.get()])
    return codes


@pytest.mark.parametrize("seed", range(60))
def test_a_monitor_during_a_failover_does_not_leave_the_promoted_node_with_a_low_score(act, drbd, host, seed):
    """With 1000 against 10000, the guest would leave as soon as the failed node is back."""
    drbd.peer_role = "Primary"
    act("monitor", meta=PLAIN_CLONE)
    drbd.lose_peer()
    drbd.cluster["n2"] = "off"
    codes = run_by_turns(
        host,
        seed,
        lambda: act("monitor", meta=PLAIN_CLONE),
        lambda: promote.promote_replica(HeldRole(host, "r0")).replica.role,
    )
    assert set(codes) == {190, "Primary"}

    drbd.find_peer()
    act("monitor", meta=PLAIN_CLONE)
    assert drbd.attributes == {SCORE: "10000"}


def test_a_write_that_timed_out_may_have_changed_the_score(act, drbd, monkeypatch):
    act("monitor", meta=PLAIN_CLONE)
    drbd.lose_peer()
    write = drbd._crm_attribute
    with monkeypatch.context() as patch:
        patch.setattr(drbd, "_crm_attribute", lambda argv: write(argv) or CommandTimeout)
        act("monitor", meta=PLAIN_CLONE)
    assert drbd.attributes == {SCORE: "1000"}

    drbd.find_peer()
    act("monitor", meta=PLAIN_CLONE)
    assert drbd.attributes == {SCORE: "10000"}


def scores_of_monitors(act, drbd, host, count, meta=PLAIN_CLONE):
    """Return the cluster's score after each of so many monitors, ten seconds apart."""
    scores = []
    for _ in range(count):
        act("monitor", meta=meta)
        scores.append(drbd.attributes.get(SCORE if meta else "drbd-r0"))
        host.sleep(10)
    return scores


@pytest.fixture
def failed_disk(act, drbd):
    """A promoted replica whose disk fails after its best score was written."""
    drbd.role = "Primary"
    act("monitor", meta=PLAIN_CLONE)
    drbd.disk = "Diskless"


def test_the_guest_leaves_a_failed_disk(failed_disk, act, drbd, host):
    assert scores_of_monitors(act, drbd, host, 2) == ["10", "10"]


def test_the_score_of_a_disk_that_is_back_waits_for_a_migration_to_begin(failed_disk, act, drbd, host):
    scores_of_monitors(act, drbd, host, 3)
    drbd.disk = "UpToDate"
    assert scores_of_monitors(act, drbd, host, 4) == ["10", "10", "10000", "10000"]


@pytest.mark.parametrize("disk", ["Attaching", "Negotiating"])
def test_a_guest_keeps_its_node_while_its_disk_returns(failed_disk, act, drbd, host, disk):
    scores_of_monitors(act, drbd, host, 3)
    drbd.disk = disk
    assert scores_of_monitors(act, drbd, host, 2) == ["10", "10"]


def test_a_score_that_was_taken_away_meanwhile_waits_too(failed_disk, act, drbd, host):
    scores_of_monitors(act, drbd, host, 3)
    host.write(dual_primary_mark("r1"), "source 0.0\n")
    drbd.disk = "Attaching"
    drbd.role = "Secondary"
    assert scores_of_monitors(act, drbd, host, 1) == [None]
    drbd.disk = "UpToDate"
    assert scores_of_monitors(act, drbd, host, 6) == [None] * 6
    host.remove(dual_primary_mark("r1"))
    assert scores_of_monitors(act, drbd, host, 3) == [None, None, "10000"]


def test_and_for_the_end_of_all_migrations_of_its_node(failed_disk, act, drbd, host):
    scores_of_monitors(act, drbd, host, 3)
    host.write(dual_primary_mark("r1"), "source 0.0\n")
    drbd.disk = "UpToDate"
    drbd.role = "Secondary"
    assert scores_of_monitors(act, drbd, host, 6) == ["10"] * 6
    host.remove(dual_primary_mark("r1"))
    assert scores_of_monitors(act, drbd, host, 3) == ["10", "10", "10000"]


def test_a_replica_that_loses_the_last_data_loses_its_score_at_once(failed_disk, act, drbd, host):
    scores_of_monitors(act, drbd, host, 1)
    drbd.peer_disk = "Inconsistent"
    assert scores_of_monitors(act, drbd, host, 1) == [None]


@pytest.mark.parametrize(("role", "meta", "score"), [("Secondary", PLAIN_CLONE, None), ("Primary", {}, "10")])
def test_the_score_falls_also_where_no_guest_migrates(act, drbd, host, role, meta, score):
    drbd.role = role
    assert scores_of_monitors(act, drbd, host, 1, meta) == ["10000"]
    drbd.disk = "Diskless"
    assert scores_of_monitors(act, drbd, host, 1, meta) == [score]


def test_a_score_that_falls_has_the_survivor_chosen_at_once_and_once(failed_disk, act, drbd, host, monkeypatch):
    started = []
    monkeypatch.setattr(systemctl, "queue_start", lambda _host, unit, timeout: started.append(unit))
    host.write(promotion_score.SURVIVOR_TIMER, "")
    scores_of_monitors(act, drbd, host, 2)
    assert started == ["kvmha-survivor-now.service"]


@pytest.mark.parametrize(("is_held", "score"), [(True, "INFINITY"), (False, None)])
def test_no_guest_migrates_from_or_to_a_replica_that_has_failed(
    failed_disk, act, drbd, host, monkeypatch, is_held, score
):
    if is_held:
        held_mark.write(host, "r0")
        monkeypatch.setattr(DRBD, "_is_in_use", lambda *_: True)
    drbd.peer_disk = "Inconsistent"
    assert act("monitor", meta=PLAIN_CLONE) == 1
    assert drbd.attributes.get(SCORE) == score
