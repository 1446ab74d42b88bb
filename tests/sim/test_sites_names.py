"""A guest has a new name at home, which its site replica does not have, or cannot have."""

from __future__ import annotations

import contextlib

import pytest

from tests.sim import sites
from tests.sim.site_operator import BURNT_HOME, Operator, Way
from tests.sim.sites import HOME, STANDBY


@pytest.fixture
def operator():
    made = Operator()
    with contextlib.closing(made.world):
        yield made


def rename(operator, old, new):
    for line in (f"stop {old}", f"rename {old} {new} --override", f"start {new}"):
        operator.expect(HOME, f"guest {line}")
    operator.expect(HOME, f"backup run {new}")


def replace_web2(operator):
    for line in ("guest stop web2", "guest remove web2"):
        operator.expect(HOME, line)
    rename(operator, "web1", "web2")


def test_a_switch_before_the_next_pull_names_the_new_name(operator):
    rename(operator, "web1", "www")
    problem = "is called www at demo (kvmha site pull renames its site replica)"
    assert f"web1: {problem}" in operator.type(STANDBY, "site switch web1").err
    assert f"web1: left out: it {problem}" in operator.expect(STANDBY, "site switch --all --dry-run").out
    operator.expect(STANDBY, "site pull")
    operator.expect(STANDBY, "site switch www")


def test_a_guest_whose_new_name_is_in_use_is_started_after_a_loss(operator):
    uuid = operator.name_guests(HOME)["web1"]
    replace_web2(operator)
    operator.type(STANDBY, "site pull")
    sites.lose(operator.world, HOME)
    operator.expect(STANDBY, "site switch --all --lost")
    assert operator.world.guests.find_sites(uuid) == [STANDBY]


def test_a_pull_says_how_to_free_the_name(operator):
    uuid = operator.name_guests(HOME)["web1"]
    replace_web2(operator)
    for line in ("site pull --dry-run", "site pull"):
        done = operator.type(STANDBY, line)
        assert "web1: not pulled: it is called web2 at demo" in done.err
        assert "kvmha site forget web2" in done.err
        assert "kvmha site forget web1" not in done.out + done.err
    operator.expect(STANDBY, "site forget web2 --confirm web2")
    operator.expect(STANDBY, "site pull")
    assert operator.name_guests(STANDBY) == {"web2": uuid}


def test_the_way_back_ends_the_failure_of_an_earlier_pull(operator):
    replace_web2(operator)
    operator.type(STANDBY, "site pull")
    assert sites.read_replicas(operator.world)["web1"].failure
    operator.burn(HOME)
    operator.end_burnt_home(Way(operator, BURNT_HOME))
    assert not sites.read_replicas(operator.world)["web1"].failure
