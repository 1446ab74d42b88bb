"""What kvmha balance moves, and that it never moves a guest back and forth."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from kvmha.policy.migration.balance import (
    HOME,
    PROCESSORS,
    WEEK_S,
    Move,
    NodeLoad,
    RunningGuest,
    Situation,
    plan_home_moves,
    rank_relief_moves,
)
from kvmha.policy.values.units import DAY_S

NOW = 100 * DAY_S
WEB = RunningGuest(name="web", node="n1")
DB = RunningGuest(name="db", node="n1")
SHORT = NodeLoad(cpus=4, wanted={"web": 2.0, "db": 4.0}, waiting=2.0)
EMPTY = NodeLoad(cpus=4, wanted={}, waiting=0.0)
UNEVEN = {"n1": SHORT, "n2": EMPTY}


def situation(*guests, past=()):
    return Situation(guests=guests, past=past, now=NOW)


def relief(samples, *guests, past=()):
    return [(move.guest, move.target) for move in rank_relief_moves(situation(*guests, past=past), samples)]


def earlier(source, target, why, age_s):
    return (Move(guest="web", source=source, target=target, why=why, at=NOW - age_s),)


def test_only_a_guest_that_fits_is_proposed():
    assert relief([UNEVEN], WEB, DB) == [("web", "n2")]


def test_the_largest_guest_comes_first_unless_it_is_at_home():
    large = [{"n1": SHORT, "n2": EMPTY.replace(cpus=8)}]
    assert relief(large, WEB, DB) == [("db", "n2"), ("web", "n2")]
    assert relief(large, WEB, DB.replace(prefers="n1")) == [("web", "n2"), ("db", "n2")]


@pytest.mark.parametrize(
    "sample",
    [
        pytest.param({**UNEVEN, "n1": SHORT.replace(waiting=1.1)}, id="the source is calm"),
        pytest.param({**UNEVEN, "n1": NodeLoad(cpus=4, wanted={"web": 0.2}, waiting=0.1)}, id="an idle guest waits"),
        pytest.param({**UNEVEN, "n1": SHORT.replace(wanted={"web": 0.01, "db": 6.0})}, id="the guest is idle"),
        pytest.param({**UNEVEN, "n2": NodeLoad(cpus=4, wanted={"x": 1.0}, waiting=0.06)}, id="the target waits"),
        pytest.param({**UNEVEN, "n2": NodeLoad(cpus=4, wanted={"x": 1.3}, waiting=0.0)}, id="the target is full"),
        pytest.param({"n1": SHORT}, id="the target is not known"),
        pytest.param({"n2": EMPTY}, id="the source is not known"),
    ],
)
def test_one_sample_that_speaks_against_a_move_is_enough(sample):
    assert relief([UNEVEN] * 7 + [sample] + [UNEVEN] * 7, WEB, DB) == []


@pytest.mark.parametrize(
    ("past", "arrived_at", "loads", "objection"),
    [
        ((), 0, {}, ""),
        ((), 0, {"n2": SHORT}, "guests wait there for processors 33 % of the time"),
        (earlier("n1", "n2", HOME, DAY_S - 1), NOW, {}, "balance has moved it, or tried to, in the last 24 hours"),
        (earlier("n1", "n2", HOME, DAY_S), 0, {}, ""),
        (earlier("n2", "n1", PROCESSORS, 50 * DAY_S), NOW - 50 * DAY_S + 9, {}, "balance has moved it away from n2"),
        (earlier("n2", "n1", PROCESSORS, 50 * DAY_S), NOW - DAY_S, {}, ""),
    ],
)
def test_a_guest_goes_home_unless(past, arrived_at, loads, objection):
    away = WEB.replace(prefers="n2", arrived_at=arrived_at)
    ((move, why_not),) = plan_home_moves(situation(away, DB.replace(prefers="n1"), past=past), loads)
    assert (move.guest, move.target, why_not) == ("web", "n2", objection)


def test_a_guest_that_went_home_stays_away_from_its_last_node_for_a_week():
    assert relief([UNEVEN], WEB, past=earlier("n2", "n1", HOME, WEEK_S - 1)) == []
    assert relief([UNEVEN], WEB, past=earlier("n2", "n1", HOME, WEEK_S)) == [("web", "n2")]


def measure(guests, cpus, wanted):
    by_node = {node: {guest.name: wanted[guest.name] for guest in guests if guest.node == node} for node in cpus}
    return {
        node: NodeLoad(cpus=cpus[node], wanted=own, waiting=max(sum(own.values()) - cpus[node], 0.0))
        for node, own in by_node.items()
    }


def simulate(seed, *, has_failovers):
    """Run balance for months under changing loads; return each move with whether it arrived, and the nodes."""
    rng = random.Random(seed)
    cpus = {f"n{number}": rng.choice((2, 4, 8)) for number in range(rng.choice((2, 2, 3, 4)))}
    nodes = sorted(cpus)
    guests = {
        name: RunningGuest(name=name, node=rng.choice(nodes), prefers=rng.choice(("", *nodes)))
        for name in "abcdef"[: rng.randint(2, 6)]
    }
    past = ()
    now = NOW
    history = []
    wanted = {}
    for step in range(120):
        now += rng.choice((900, 3600, DAY_S / 2, DAY_S, 3 * DAY_S))
        if not step or rng.random() < 0.3:
            wanted = {name: rng.choice((0.0, 0.5, 1.0, 3.0, 5.0)) for name in guests}
        if has_failovers and rng.random() < 0.2:
            name = rng.choice(sorted(guests))
            guests[name] = guests[name].replace(node=rng.choice(nodes), arrived_at=now)
        before = Situation(guests=tuple(guests.values()), past=past, now=now)
        loads = measure(before.guests, cpus, wanted)
        moves = [move for move, objection in plan_home_moves(before, loads) if not objection]
        for move in moves or rank_relief_moves(before, [loads])[:1]:
            past = Situation(guests=tuple(guests.values()), past=past, now=now).remember(move)
            history.append((move, rng.random() < 0.8))
            if history[-1][1]:
                guests[move.guest] = guests[move.guest].replace(node=move.target, arrived_at=now + 30)
        assert len(past) <= len(guests) * (len(nodes) ** 2 + 7), "the record stays small"
    return history, nodes


def test_no_guest_moves_back_and_forth():
    pairs = Counter()
    for seed in range(150):
        history, nodes = simulate(seed, has_failovers=False)
        for name in "abcdef":
            moves = [move for move, has_arrived in history if has_arrived and move.guest == name]
            assert len(moves) <= len(nodes), f"seed {seed}: {name} does not come to rest"
            for index, first in enumerate(moves):
                for later in moves[index + 1 :]:
                    pairs[first.why, later.why] += 1
                    if later.target == first.source:
                        assert (first.why, later.at - first.at >= WEEK_S) == (HOME, True), f"seed {seed}: {later}"
    assert min(pairs[HOME, PROCESSORS], pairs[PROCESSORS, HOME], pairs[PROCESSORS, PROCESSORS]) > 0, pairs


def test_no_guest_is_touched_twice_in_a_day_whatever_else_moves_it():
    count = 0
    for seed in range(100):
        last = {}
        for move, _ in simulate(seed, has_failovers=True)[0]:
            assert move.at - last.get(move.guest, 0.0) >= DAY_S, f"seed {seed}: {move}"
            last[move.guest] = move.at
            count = count + 1
    assert count > 500
