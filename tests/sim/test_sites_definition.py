"""The way back brings no change of a definition home, and drops none unasked."""

from __future__ import annotations

from tests.sim import invariants
from tests.sim.guests import END
from tests.sim.sites import expect
from tests.sim.verbs.sites import BACK, GUEST, is_back, switched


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


def test_a_change_that_was_undone_is_no_obstacle():
    world = switched()
    expect(world, "b1", "guest set web1 vcpu=3")
    expect(world, "b1", "guest undo web1")
    expect(world, "b1", f"{BACK} --dry-run")
