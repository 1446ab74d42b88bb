"""A host's disk dies: the host with the data never pays for it."""

from __future__ import annotations

import pytest

from tests.sim import invariants, pair
from tests.sim.dead_disks import fail_disk, revive_disks
from tests.sim.tools.drbd_replica import DISKLESS, UP_TO_DATE


@pytest.mark.parametrize("is_gone", [True, False])
def test_guests_leave_a_dead_disk_live_and_it_stays_dead_over_a_reboot(is_gone):
    world = pair.pair()
    fail_disk(world, "n1", is_gone=is_gone)
    world.sleep(60)
    assert invariants.find_places(world) == {"web1": "n2"}, world.story()
    world.run("n1", "systemctl", "reboot")
    world.sleep(200)
    assert world.run("n1", "drbdadm", "adjust", "web1-vda").rc
    assert pair.replica(world, "n1", "web1-vda").disk == DISKLESS
    assert bool(world.run("n1", "lvchange", "--activate", "y", "vg0/web1-vda").rc) == is_gone
    revive_disks(world, "n1")
    world.sleep(200)
    assert pair.replica(world, "n1", "web1-vda").disk == UP_TO_DATE, world.story()
