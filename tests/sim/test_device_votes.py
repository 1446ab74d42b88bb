"""A pair with a quorum device and watchdogs: the host with the data gets the vote."""

from __future__ import annotations

import json

import pytest

from kvmha import LACKS_DATA_MARK
from kvmha.features.apply import corosync_items
from kvmha.policy.fencing import survivor
from kvmha.tools.corosync import corosync_conf
from tests.sim import invariants, mains, pair
from tests.sim.dead_disks import fail_disk, revive_disks
from tests.sim.tools import timers
from tests.sim.tools.corosync import Corosync

pytestmark = [
    pytest.mark.slow(rare="a dead disk in a pair with a quorum device"),
    pytest.mark.covers("kvmha/features/reconcile/", "kvmha/features/apply/", "kvmha/resources/drbd/"),
    pytest.mark.lasting_fault("a disk has failed"),
]


def list_marked(world):
    return [name for name in pair.NODES if world.nodes[name].files.find(LACKS_DATA_MARK)]


def find_split(world):
    points = json.loads(world.kvmha("n2", "status --json").out)["points"]
    return next(point for point in points if point["name"] == "split")


@pytest.mark.parametrize(("ill", "well"), [("n1", "n2"), ("n2", "n1")])
def test_the_host_with_the_data_survives_a_split_seconds_after_the_other_disk_has_died(ill, well):
    world = timers.stop(mains.with_watchdogs(), survivor.TIMER)
    own = [each for each in invariants.find_qemus(world) if each.node.name == well]
    boots = world.nodes[well].boots
    fail_disk(world, ill)
    world.sleep(13)
    assert list_marked(world) == [ill], world.story()
    invariants.excuse(world, world.nodes[ill])
    world.nodes[ill].is_broken = True
    world.cut_path("corosync")
    world.sleep(150)
    assert invariants.find_places(world) == dict.fromkeys(mains.PLACES, well), world.story()
    assert world.nodes[well].boots == boots
    assert all(each.is_executing for each in own)


def test_the_mark_is_back_after_a_reboot_and_goes_with_the_resync():
    world = timers.stop(mains.with_watchdogs(), survivor.TIMER)
    fail_disk(world, "n1")
    world.sleep(60)
    world.run("n1", "systemctl", "reboot")
    assert world.wait_until(lambda: not world.nodes["n1"].is_up, 120)
    assert world.wait_until(lambda: world.nodes["n1"].is_up and list_marked(world) == ["n1"], 110), world.story()
    revive_disks(world, "n1")
    assert world.wait_until(lambda: not list_marked(world), 200), world.story()


def test_setup_brings_the_heuristics_and_the_timer_to_an_older_pair_below_its_guests():
    world = mains.with_watchdogs()
    for name in pair.NODES:
        world.run(name, "systemctl", "disable", "--now", survivor.TIMER)
        files = world.nodes[name].files
        gone = {f"quorum device.{key}": None for key in corosync_items.RELOADED_DEVICE_KEYS}
        files.put(corosync_conf.PATH, corosync_items.replace_fields(files.read(corosync_conf.PATH).decode(), gone))
    world.run("n1", "corosync-cfgtool", "-R")
    qemus = invariants.find_qemus(world)
    world.kvmha("n1", f"{mains.SETUP} --overwrite corosync.conf", rc=0)
    assert invariants.find_qemus(world) == qemus
    fail_disk(world, "n1")
    world.sleep(30)
    assert list_marked(world) == ["n1"], world.story()
    assert find_split(world)["level"] == "well"
    assert [world.nodes[name].part(Corosync).voter.passes_heuristics() for name in pair.NODES] == [False, True]
