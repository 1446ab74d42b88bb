"""A host that is fenced again and again stays off, unless guests need it; no time of day has a say in that."""

from __future__ import annotations

import json

import pytest

from kvmha.alert import boot_loop
from tests.sim import boot_loops, clocks, clusters, dead_disks, invariants, pair, remedies
from tests.sim.guests import END, STOP
from tests.sim.test_drills import finish, start
from tests.sim.test_needless_restarts import alerts

pytestmark = [pytest.mark.slow(rare="several fencings in each story"), pytest.mark.covers("kvmha/alert/")]


def list_power_points(world):
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    return [point["said"] for point in points if point["name"] == "power"]


def loop_until_alert(world, name):
    boot_loops.begin(world, name)
    assert world.wait_until(lambda: alerts(world, "boot-loop"), 600)
    assert world.part(boot_loops.BootLoops).deaths == {name: 3}
    return world.nodes[name]


def test_one_of_a_pair_stays_off_until_the_remedy_is_typed():
    world = pair.pair()
    guests = invariants.find_qemus(world)
    node = loop_until_alert(world, "n2")
    world.sleep(240)
    assert not node.has_power
    (alert,) = alerts(world, "boot-loop")
    assert "kvmha cluster start" in alert
    assert list_power_points(world)[0].startswith("n2: fenced 3 times within an hour, so it stays off")
    boot_loops.end_all(world)
    remedies.type_first(world, "n1", "power")
    assert node.is_up
    assert list_power_points(world) == ["n2: fenced 3 times in the last hour; after one more it stays off"]
    assert invariants.find_qemus(world) == guests


def test_it_gets_its_power_back_when_the_others_lose_their_quorum():
    world = clusters.three_nodes()
    node = loop_until_alert(world, "n3")
    boot_loops.end_all(world)
    for name in invariants.find_places(world):
        world.guests.allow(name, END, STOP)
    invariants.cut_power(world, world.nodes["n2"])
    assert world.wait_until(lambda: node.has_power, 240)


@pytest.mark.lasting_fault
def test_the_only_host_with_current_data_is_switched_on_all_the_same():
    world = pair.pair()
    world.watchers.clear()
    world.guests.allow("web1", END, STOP)
    dead_disks.fail_disk(world, "n2")
    world.sleep(30)
    node = loop_until_alert(world, "n1")
    boot_loops.end_all(world)
    assert node.has_power
    assert "switched on: guests need its data" in alerts(world, "boot-loop")[0]
    assert world.wait_until(lambda: invariants.find_places(world) == {"web1": "n1"}, 180)


def test_a_drill_is_not_counted():
    world, runner = start("reset")
    finish(world, runner)
    assert "fences n2" in world.story(1000)
    assert [boot_loop.read(node.host, "n2").times for node in world.nodes.values()] == [(), (), ()]


def test_a_clock_that_jumps_at_each_fencing_keeps_no_host_off_and_defeats_no_count():
    world = clusters.three_nodes()
    node = world.nodes["n3"]
    for count, error in enumerate(("years ahead", "minutes behind", "days behind"), 1):
        for name in ("n1", "n2"):
            clocks.set_wrong(world, name, clocks.ERRORS_S[error])
        invariants.cut_power(world, node)
        assert bool(world.wait_until(lambda: node.is_up, 90)) is (count < 3)
        world.sleep(20)
    assert len(alerts(world, "boot-loop")) == 1
    clocks.correct_all(world)
    world.kvmha("n1", "cluster start", rc=0)
