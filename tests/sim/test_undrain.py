"""kvmha undrain while Pacemaker itself empties a node, as after pcs node standby."""

from __future__ import annotations

import pytest

from tests.sim import clusters, invariants
from tests.sim.pair import pair


@pytest.mark.parametrize(("make", "guest"), [(pair, "web1"), (clusters.three_nodes, "db1")])
def test_a_guest_that_migrates_is_not_restarted(make, guest):
    world = make()
    source = invariants.find_places(world)[guest]
    undrains = []

    def undrain_meanwhile(_process, name):
        if f"migrate {guest}: memory" in name and not undrains:
            undrains.append(world.start("n2", "kvmha", "undrain", source))
            world.sleep(20)

    world.on_step = undrain_meanwhile
    world.run("n2", "crm_attribute", "--node", source, "--name", "standby", "--update", "on")
    world.settle()
    (undrain,) = map(world.finish, undrains)
    assert (undrain.rc, f"{source}: in use" in undrain.out) == (0, True)
    assert invariants.find_places(world)[guest] != source
