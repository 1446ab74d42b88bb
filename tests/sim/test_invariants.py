"""The simulation itself: each invariant notices its harm, and a run can be repeated."""

from __future__ import annotations

import re

import pytest

from tests.sim import clusters, driver, invariants
from tests.sim.guests import DROP, END
from tests.sim.tools import images, qemu
from tests.sim.violation import Violation
from tests.sim.walk import Walk

RAW = f"{clusters.SHARED}/web1-vdb.raw"


pytestmark = pytest.mark.lasting_fault("the harm that an invariant has to notice")


@pytest.fixture
def world():
    world = clusters.three_nodes()
    yield world
    world.close()


def violates(invariant):
    return pytest.raises(Violation, match=f"^{re.escape(invariant)}:")


def go_on(world):
    world.changed()
    world.settle()


def test_a_second_copy(world):
    world.guests.allow("web1", DROP)
    n3 = world.nodes["n3"]
    n3.files.put(
        "/root/web1.xml", re.sub("<disk.*</disk>", "", world.nodes["n1"].files.read("/root/web1.xml").decode())
    )
    with violates("no guest runs twice"):
        world.run("n3", "virsh", "create", "/root/web1.xml")


def test_a_disk_that_has_lost_a_record(world):
    older = images.read_records(world.nodes["n1"], RAW, "raw")
    invariants.write_records(world, 8)
    world.watchers.remove(invariants.write_records)
    world.nodes["n1"].files.get(RAW).content.records = older
    with violates("a failover finds all records"):
        go_on(world)


def test_a_guest_that_boots_from_a_torn_disk(world):
    world.watchers.clear()
    invariants.cut_power(world, world.nodes["n1"])
    world.nodes["n2"].files.get(RAW).content.records.popitem()
    with violates("no record is lost"):
        world.settle()


def test_a_deleted_disk(world):
    world.nodes["n1"].files.remove(RAW)
    with violates("no deleted disk"):
        go_on(world)


def test_a_restart_needs_an_order(world):
    with violates("no restart without an order"):
        world.kvmha("n1", "guest restart web1")


def test_a_restart_with_an_order(world):
    (before,) = qemu.running(world.nodes["n1"])
    world.guests.allow("web1", END)
    world.kvmha("n1", "guest restart web1", rc=0)
    assert before not in invariants.find_qemus(world)


def test_a_refusal_that_has_changed_something(world):
    before = invariants.describe_state(world)
    world.kvmha("n1", "guest set web1 priority=3", rc=0)
    with violates("exit code 2 has changed nothing"):
        invariants.check_unchanged(before, invariants.describe_state(world), has_lost_node=True)


def ban(world, name):
    elsewhere = f"<expression id='{name}-not' attribute='#uname' operation='ne' value='n1'/>"
    rule = f"<rule id='{name}-rule' score='-INFINITY'>{elsewhere}</rule>"
    xml = f"<rsc_location id='{name}' rsc='web1'>{rule}</rsc_location>"
    assert world.run("n1", "cibadmin", "--create", "--scope", "constraints", "--xml-text", xml).rc == 0
    world.settle()


def test_a_constraint_that_is_left(world):
    ban(world, "kvmha-move-web1")
    with violates("no hold is left"):
        driver.check_end(world)


def test_a_guest_that_does_not_come_back(world):
    ban(world, "by-hand")
    world.nodes["n1"].is_broken = True
    invariants.cut_power(world, world.nodes["n1"])
    world.settle()
    with violates("guests that should run do"):
        invariants.check_guests_run(world)


@pytest.mark.forged("status is replaced by one that lies")
def test_a_status_that_says_well_wrongly(world, monkeypatch):
    ban(world, "by-hand")
    invariants.check_status(world)
    monkeypatch.setattr(invariants, "_proven", set())
    monkeypatch.setattr(
        "kvmha.cli.monitoring.status.format_status", lambda *_: {"points": [{"name": "room", "level": "well"}]}
    )
    with violates("well means well"):
        invariants.check_status(world)


def test_the_clusters_of_the_tests_are_well(world, monkeypatch):
    tried = []
    monkeypatch.setattr(invariants, "_proven", set())
    monkeypatch.setattr(invariants, "_check_recovery", lambda _world, lost, _places: tried.append(lost))
    invariants.check_status(world)
    assert tried == ["n1", "n2"]


def test_a_seed_gives_the_same_walk_again():
    walks = [Walk(1, length=5), Walk(1, length=5), Walk(2, length=5)]
    for walk in walks:
        walk.run()
    assert walks[0].world.events == walks[1].world.events != walks[2].world.events
