"""Resyncs that take minutes: their order, what status says, and a host that is rebooted meanwhile."""

from __future__ import annotations

import json
import re

import pytest

from tests.sim import invariants, pace, pair
from tests.sim.guests import END
from tests.sim.test_needless_restarts import alerts
from tests.sim.test_real_time import ALL_ON_N1, ALL_ON_N2, expect_places
from tests.sim.tools import drbd_order
from tests.sim.tools.drbd import Drbd


def begin_resync(world, seconds, *, crashes=False):
    """Have n2 come back, and need so long for each disk."""
    world.part(pace.Pace).resync_s = seconds
    if crashes:
        invariants.cut_power(world, world.nodes["n2"])
    else:
        world.run("n2", "systemctl", "reboot")
    assert world.wait_until(lambda: pair.replica(world, "n1", "web1-vda").progress, 300)
    world.sleep(20)
    world.events.clear()
    return world


def test_replicas_catch_up_one_at_a_time_by_the_priority_of_their_guests():
    world = pair.busy_pair()
    for name, priority in (("shop", 9), ("web1", 5), ("mail", 3)):
        world.kvmha("n1", f"guest set {name} priority={priority}", rc=0)
    begin_resync(world, 60)
    assert re.search(r"of 4 disks to go.*; copying shop-vda", world.kvmha("n1", "status --json").out)
    world.settle()
    ends = [(at, text.partition("-")[0]) for at, text in world.events if "has caught up" in text]
    assert [name for _at, name in ends] == ["shop", "web1", "mail", "db1"]
    world.sleep(20)
    assert {each.disk_options["resync-after"] for each in world.nodes["n2"].part(Drbd).replicas.values()} == {"-1"}


@pytest.mark.parametrize("crashes", [False, True], ids=["after a reboot", "after a crash"])
def test_a_reboot_waits_for_the_resync_and_the_guests_migrate(crashes):
    world = begin_resync(pair.busy_pair(), 50, crashes=crashes)
    world.run("n1", "systemctl", "reboot")
    expect_places(world, ALL_ON_N2, 300)
    assert not re.search(r"boots on|migrate_to \S+ 1|fences", world.story(1000))
    pace.speed_up(world)


def test_a_reboot_shuts_the_guests_down_if_the_resync_takes_too_long():
    world = begin_resync(pair.busy_pair(), 1000)
    for name in pair.PLACES:
        world.guests.allow(name, END)
    world.run("n1", "systemctl", "reboot")
    assert world.wait_until(lambda: not invariants.find_places(world), 120)
    world.part(pace.Pace).resync_s = 40
    expect_places(world, ALL_ON_N1)
    assert not re.search(r"boots on n2|migrate_to|fences|ends on n1 \(power", world.story(1000))
    pace.speed_up(world)


def test_a_standby_shuts_the_guests_down_in_order_and_its_end_brings_them_back():
    world = begin_resync(pair.pair(), 200)
    assert "a standby of the source would shut" in world.kvmha("n2", "status --json").out
    world.kvmha("n1", "drain n1", rc=2)
    world.guests.allow("web1", END)
    assert world.run("n1", "crm_attribute", "--node", "n1", "--name", "standby", "--update", "on").rc == 0
    world.sleep(60)
    assert not invariants.find_places(world)
    said = world.kvmha("n2", "status --json").out
    assert "kvmha undrain n1" in said
    assert "accept-loss" not in said
    pace.speed_up(world)
    world.kvmha("n1", "undrain n1", rc=0)
    expect_places(world, {"web1": "n1"})
    assert not re.search(r"boots on n2|fences|ends on n1 \(power", world.story(1000))


def test_a_stop_in_maintenance_does_not_wait():
    world = begin_resync(pair.pair(), 100)
    maintenance = ("crm_attribute", "--name", "maintenance-mode", "--update")
    assert world.run("n1", *maintenance, "true").rc == 0
    began_at = world.clock
    assert world.run("n1", "/usr/lib/kvmha/drbd-before-stop", env={"MAINPID": "1"}).rc == 0
    assert world.clock == began_at
    assert world.run("n1", *maintenance, "false").rc == 0
    pace.speed_up(world)


def list_caught_up(world):
    return [text.partition("-")[0] for _at, text in world.events if "has caught up" in text]


def test_a_resync_that_stands_still_lets_the_others_pass_and_people_are_told():
    world = pair.busy_pair()
    world.kvmha("n1", "guest set db1 priority=9", rc=0)
    drbd_order.stall_resync(world, "db1-vda")
    begin_resync(world, 30, crashes=True)
    guests = invariants.find_qemus(world)
    assert world.wait_until(lambda: len(list_caught_up(world)) == 3, 300)
    (alert,) = alerts(world, "resync-stalled")
    assert alert.startswith("db1-vda: its resync to n2 makes no progress")
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    (point,) = (each for each in points if "makes no progress" in each["said"])
    assert point["remedies"][0]["node"] == "n2"
    assert invariants.find_qemus(world) == guests
    assert "fences" not in world.story(1000)
    drbd_order.end_stalls(world)
    assert world.wait_until(lambda: "db1" in list_caught_up(world), 60)


def test_a_resync_that_a_new_connection_mends_needs_nobody():
    world = begin_resync(pair.pair(), 60)
    (guest,) = invariants.find_qemus(world)
    for name in ("web1-vda", "web1-vdb"):
        drbd_order.stall_resync(world, name, until_reconnect=True)
    assert world.wait_until(lambda: len(list_caught_up(world)) == 2, 480)
    assert invariants.find_qemus(world) == [guest]
    assert len(alerts(world, "resync-stalled")) == 2
