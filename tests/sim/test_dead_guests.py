"""A guest whose kernel or service is dead does not pass for running, and one that reboots is not taken for dead."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.domain import new_machine
from tests.sim import clusters, faults, invariants
from tests.sim.guests import END
from tests.sim.test_needless_restarts import WEB, count_boots, find, pass_time
from tests.sim.tools.services import Services
from tests.sim.verbs.guests import IMAGE, NEW, with_files

AGENT = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"

CREATE = f"guest create new1 {NEW} disk=64M pool=one image={IMAGE}"


@clusters.stored
def with_agent():
    """shop has a guest agent and no panic device, and runs on n3."""
    world = clusters.three_nodes()
    clusters.add_guest(world, "n1", "shop", "raw", fields="prefers=n3", devices=AGENT)
    return world


@clusters.stored
def with_service():
    world = with_agent()
    world.part(Services).guests = {WEB: "shop"}
    service = f"service.probe=http://{WEB}/ service.interval=10 service.timeout=30 options.boot_timeout=150"
    world.kvmha("n1", f"guest set shop {service}", rc=0)
    pass_time(world, 170)
    return world


def read_status(world):
    return json.loads(world.kvmha("n1", "status --json").out)


@pytest.mark.parametrize("line", [CREATE, "guest clone web1 new1 pool=one"], ids=["create", "clone"])
def test_a_new_guest_is_restarted_after_a_kernel_panic(line):
    world = with_files()
    world.kvmha("n1", line, rc=0)
    world.kvmha("n1", "guest start new1", rc=0)
    began = world.clock
    faults.inject(world, faults.PANIC, find(world, "new1").node)
    assert world.wait_until(lambda: count_boots(world, "new1", began), 30)
    assert "new1 has ended: its kernel or its QEMU has crashed" in world.story()


def test_a_guest_that_was_created_without_the_device_stays_as_it_is(monkeypatch):
    world = with_files()
    with monkeypatch.context() as earlier:
        earlier.setattr(new_machine, "with_panic_device", lambda xml: xml)
        world.kvmha("n1", CREATE, rc=0)
    assert '"unchanged"' in world.kvmha("n1", f"{CREATE} --json", rc=0).out
    assert "<panic" not in world.kvmha("n1", "guest show new1 --xml", rc=0).out


def test_a_silent_guest_agent_shows_in_status_and_not_in_the_cib():
    def list_points():
        return [(each["level"], each["said"]) for each in read_status(world)["points"] if each["name"] == "guests"]

    world = with_agent()
    world.sleep(30)
    assert list_points() == []
    (partition,) = invariants.find_partitions(world)
    before = partition.cib.text_to_read
    faults.inject(world, faults.PANIC, world.nodes["n3"])
    assert list_points() == [("reduced", "shop: its guest agent does not answer")]
    assert partition.cib.text_to_read == before
    world.guests.allow("shop", END)
    world.kvmha("n1", "guest restart shop --force", rc=0)
    assert list_points() == []


@pytest.mark.parametrize("death", ["service", "kernel"])
def test_questions_to_the_guest_agent_do_not_put_off_the_restart(death):
    world = with_service()
    began = world.clock
    guest = find(world, "shop")
    world.part(Services).dead.add(guest)
    guest.is_hung = death == "kernel"
    read_status(world)
    pass_time(world, 20)
    world.guests.allow("shop", END)
    pass_time(world, 60)
    assert "monitor shop: 1 " in world.story(), world.story()
    assert world.wait_until(lambda: count_boots(world, "shop", began), 300)


def test_a_guest_that_closes_its_network_and_reboots_twice_keeps_its_qemu():
    world = with_service()
    guest = find(world, "shop")
    world.part(Services).down_until["shop"] = world.clock + 20
    pass_time(world, 20)
    for _ in range(2):
        guest.reboot()
        pass_time(world, 80)
    assert guest.process.is_alive
    assert "shop: service fails, perhaps since a reboot" in world.story()
