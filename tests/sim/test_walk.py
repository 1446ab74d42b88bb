"""Random walks with fixed seeds; ./dev soak tries new ones, and ./dev test --seed N repeats one."""

from __future__ import annotations

import signal

import pytest

from tests.sim import driver, found_seeds
from tests.sim.ill_walk import AILMENTS, IllNfsWalk, IllWalk
from tests.sim.plugin import judge
from tests.sim.site_walk import SiteWalk
from tests.sim.soak import soak
from tests.sim.walk import PairWalk, Walk

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

MORE_SEEDS = (*range(9, 21), *found_seeds.ON_NFS)

SEEDS = [*range(1, 9), *(pytest.param(seed, marks=pytest.mark.slow(rare="more walks on NFS")) for seed in MORE_SEEDS)]

PAIR_SEEDS = [
    pytest.param(seed, marks=pytest.mark.slow(rare="long walks on the pair"))
    for seed in (*range(1, 5), *found_seeds.ON_THE_PAIR)
]

FIRST_MOVES = (5, 6, 7, 12, 21, 27, 29, 36, 37)
"""Seeds of the pair whose first move draws a lasting fault."""

QUICK_SITE_SEEDS = (1, 3)
"""For each invariant one of them notices the removal of a guard."""

RARE = pytest.mark.slow(rare="more walks on two sites")

SITE_SEEDS = [
    pytest.param(seed, marks=() if seed in QUICK_SITE_SEEDS else RARE)
    for seed in (*range(1, 20), *found_seeds.ON_TWO_SITES)
]


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        chosen = metafunc.config.getoption("--seed")
        seeds = {test_walk: SEEDS, test_walk_on_the_pair: PAIR_SEEDS, test_one_move_on_the_pair: FIRST_MOVES}
        seeds[test_walk_on_ill_hosts] = (1, 3, 4, *found_seeds.ON_ILL_HOSTS)
        seeds[test_walk_on_ill_hosts_with_nfs] = (1, *found_seeds.ON_ILL_HOSTS_WITH_NFS)
        fixed = seeds.get(metafunc.function, SITE_SEEDS)
        metafunc.parametrize("seed", fixed if chosen is None else [chosen])


def test_walk(seed):
    try_walk(Walk(seed))


def test_walk_on_the_pair(seed):
    try_walk(PairWalk(seed))


def test_one_move_on_the_pair(seed):
    try_walk(PairWalk(seed, 1, PairWalk.faults))


@pytest.mark.parametrize(("kind", "event"), [(kind, event) for kind in (Walk, PairWalk) for event in kind.events])
def test_one_event(kind, event):
    try_walk(kind(1, 1, [event]))
    assert driver.tried[event] == 1


def test_walk_on_ill_hosts(seed):
    try_walk(IllWalk(seed))


def test_walk_on_ill_hosts_with_nfs(seed):
    try_walk(IllNfsWalk(seed))


@pytest.mark.parametrize("number", range(len(AILMENTS)), ids=[each.__name__ for each in AILMENTS])
def test_each_ailment_beside_another(number):
    ailments = (AILMENTS[number], AILMENTS[number - 1])
    try_walk(IllWalk(number, 1, ailments))
    assert [driver.tried[each.__name__] for each in ailments] == [1, 1]


def test_walk_on_two_sites(seed):
    try_walk(SiteWalk(seed))


def test_ctrl_c_ends_the_soak_and_not_a_simulated_command(monkeypatch, capsys):
    codes = []

    def press_ctrl_c(walk):
        command = walk.world.nodes["n1"].spawn(["kvmha"], play=lambda _process: signal.raise_signal(signal.SIGINT))
        codes.append(walk.world.finish(command).rc)
        walk.world.close()

    monkeypatch.setattr(Walk, "run", press_ctrl_c)
    before = signal.getsignal(signal.SIGINT)
    assert (soak(0, 1), codes) == (130, [0])
    assert capsys.readouterr().out == "interrupted: the last walk, of seed 1, is not counted\n"
    assert signal.getsignal(signal.SIGINT) is before


def test_the_soak_keeps_the_story_of_a_failed_walk(monkeypatch, tmp_path):
    def fail(walk):
        walk.world.kvmha("n1", "guest list")
        walk.world.close()
        return "a violation"

    monkeypatch.setattr(Walk, "run", fail)
    monkeypatch.setattr("tests.sim.soak.STORIES", tmp_path)
    assert soak(0, 1) == 1
    story = (tmp_path / "Walk-1.txt").read_text()
    assert "n1# kvmha guest list" in story
    assert "journal of n1: VirtualDomain(web1): started web1" in story


def try_walk(walk):
    violation = walk.run()
    judge([walk.story(violation)] if violation else [])
