"""The way back brings no change of a definition home, and drops none unasked."""

from __future__ import annotations

import re

import pytest

from tests.sim import clusters, invariants
from tests.sim.guests import END
from tests.sim.sites import expect
from tests.sim.verbs.sites import BACK, GUEST, is_back, replicated, switched

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")


def test_the_way_back_is_refused_for_a_change_of_the_definition_until_it_is_overridden():
    world = switched()
    assert "definition" not in expect(world, "b1", f"{BACK} --dry-run").out
    expect(world, "b1", "guest set web1 vcpu=3")
    for line in (f"{BACK} --dry-run", BACK, "site back --all"):
        refusal = world.kvmha("b1", line, rc=2).err
        assert "web1: this change of its definition does not come back to demo: vcpu: " in refusal
        assert "-> 3" in refusal
        assert "--override" in refusal
    assert invariants.find_places(world) == {GUEST: "b1"}
    world.guests.allow(GUEST, END)
    assert "does not come back to demo: vcpu: " in expect(world, "b1", f"{BACK} --override").out
    assert is_back(world)


def list_changes(world):
    refusal = world.kvmha("b1", f"{BACK} --dry-run", rc=2).err
    return re.findall(r"does not come back to demo: ([^;\n]*)", refusal)


def test_changed_fields_and_settings_of_disks_are_listed():
    world = switched()
    expect(world, "b1", "guest set web1 priority=77 backup.every=2h prefers=b1")
    xml = world.kvmha("b1", "guest show web1 --xml").out
    edited = xml.replace("</disk>", "<iotune><total_iops_sec>500</total_iops_sec></iotune></disk>", 1)
    world.nodes["b1"].files.put("/root/edited.xml", edited)
    expect(world, "b1", "guest edit web1 /root/edited.xml")
    disk, every, priority = list_changes(world)
    assert disk == "disk vda: iotune total_iops_sec none -> 500"
    assert (every.startswith("backup.every: default -> "), priority.startswith("priority: default -> 77")) == (
        True,
        True,
    )


@pytest.mark.slow(rare="relations between two guests that have both been switched")
def test_what_a_guest_has_brought_or_could_not_bring_is_no_change():
    world = replicated()
    clusters.add_guest(world, "n1", "db1", "qcow2", fields="prefers=n2")
    expect(world, "n1", "guest set web1 priority=5 apart_from=db1 backup.every=2h options.on_paused=running")
    expect(world, "n1", "backup run --all")
    expect(world, "b1", "site pull")
    for guest in (GUEST, "db1"):
        world.guests.allow(guest, END)
    expect(world, "b1", "site switch web1 db1")
    expect(world, "b1", "site back --all --dry-run")
    expect(world, "b1", "guest set db1 never_with=web1 --override")
    assert "db1: this change of its definition does not come back to demo: never_with: default -> web1" in (
        world.kvmha("b1", "site back --all --dry-run", rc=2).err
    )


def test_a_change_that_was_undone_is_no_obstacle():
    world = switched()
    expect(world, "b1", "guest set web1 vcpu=3")
    expect(world, "b1", "guest undo web1")
    expect(world, "b1", f"{BACK} --dry-run")
