"""Predictions rest on a guest's last real start, also when Pacemaker's history no longer has it."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster.state import start_times
from kvmha.store.attributes import TIMED_STARTS
from kvmha.store.files import START_TIMES
from tests.sim import pace, pair
from tests.sim.guests import STOP

WATCH_S = 130
"""The watch has run by then."""

DELAY_S = 2.5
"""The predictions for the two nodes differ by less: only one of them is fenced after a delay."""


def predict(world, node="n1"):
    guests = json.loads(world.kvmha(node, "status --json").out)["guests"]
    return next(guest["usual_s"] for guest in guests if guest["name"] == "web1")


@pytest.fixture
def world():
    """The pair after a slow start of web1."""
    world = pair.pair()
    usual_s = predict(world)
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.part(pace.Pace).program_s = 1.0
    world.kvmha("n1", "guest start web1", rc=0)
    pace.speed_up(world)
    world.sleep(WATCH_S)
    assert predict(world) > usual_s + 2 * DELAY_S
    return world


@pytest.mark.parametrize("line", ["migrate web1 n2", "disk add web1 16M pool=slow"])
def test_the_time_of_a_start_outlasts_a_migration_and_a_reload(world, line):
    before_s = predict(world)
    world.kvmha("n1", line, rc=0)
    world.sleep(WATCH_S)
    assert predict(world, "n2") >= before_s - DELAY_S


def test_it_outlasts_a_reboot_of_its_node(world):
    (before,) = [start for start in query(world) if start.resource == "web1"]
    world.kvmha("n1", "drain n1", rc=0)
    world.run("n1", "systemctl", "reboot")
    world.sleep(15)
    assert not query(world)
    world.sleep(300)
    assert before in query(world)


def test_a_damaged_file_loses_only_its_damaged_words(world):
    world.nodes["n1"].files.put(START_TIMES.path, "db1,1700000000,2500 db2,x,1 \0\0\0")
    world.kvmha("n1", "cluster watch", rc=0)
    assert sorted(start.resource for start in query(world)) == ["db1", "web1"]


def query(world):
    said = world.run("n2", "attrd_updater", "--query", "--all", "--name", TIMED_STARTS.place).out
    return start_times._parse(said.partition('host="n1" value="')[2].partition('"')[0], "n1")
