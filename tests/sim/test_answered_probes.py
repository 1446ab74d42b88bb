"""The service check restarts only a service that has answered since its probe was set, on whichever node."""

from __future__ import annotations

from kvmha.store import blocks
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, invariants
from tests.sim.guest_stories import read_cib
from tests.sim.guests import END, STOP
from tests.sim.test_needless_restarts import WEB, actions, count_boots, find, pass_time
from tests.sim.tools.services import Services

CHECKS = "service.interval=10 options.boot_timeout=10"


def read_answered(world):
    return dict(own_properties.read(read_cib(world), blocks.ANSWERED))


@clusters.stored
def answering():
    world = clusters.three_nodes()
    world.part(Services).guests = {WEB: "web1"}
    world.kvmha("n1", f"guest set web1 service.probe=http://{WEB}/ {CHECKS}", rc=0)
    pass_time(world, 40)
    assert list(read_answered(world)) == ["kvmha-answered-web1"]
    return world


def test_a_mistyped_probe_restarts_nothing_although_the_one_before_it_has_answered():
    world = answering()
    qemu = find(world, "web1")
    world.kvmha("n1", "guest set web1 service.probe=http://10.77.0.15/", rc=0)
    pass_time(world, 120)
    assert "web1: service fails, and has never answered (is its probe right?)" in actions(world)["said"]
    world.kvmha("n1", f"guest set web1 service.probe=http://{WEB}/", rc=0)
    pass_time(world, 30)
    assert (find(world, "web1"), actions(world)["level"]) == (qemu, "well")


def test_a_node_on_which_the_service_has_never_answered_knows_that_it_has_elsewhere():
    world = answering()
    world.part(Services).down_until["web1"] = world.clock + 1e6
    world.guests.allow("web1", END)
    invariants.cut_power(world, world.nodes["n1"])
    began = world.clock
    assert world.wait_until(lambda: count_boots(world, "web1", began), 300)
    pass_time(world, 70)
    assert count_boots(world, "web1", began) >= 2, world.story()
    world.part(Services).down_until.clear()


def test_the_record_follows_a_rename_and_goes_with_the_guest():
    world = answering()
    (digest,) = read_answered(world).values()
    world.guests.allow("web1", STOP)
    for line in ("guest stop web1", "guest rename web1 shop"):
        world.kvmha("n1", line, rc=0)
    assert read_answered(world) == {"kvmha-answered-shop": digest}
    world.kvmha("n1", "guest remove shop", rc=0)
    assert read_answered(world) == {}
