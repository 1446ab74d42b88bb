"""What a killed command on disks promises beside the invariants."""

from __future__ import annotations

import pytest

from tests.sim import clusters, invariants
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.verbs.migration import LOCAL_DISK, local_disk

MOMENTS = {
    "the guest stops": ("cibadmin --patch", "crm_mon"),
    "it copies": ("sparseSendAll",),
    "it has copied": ("sparseSendAll", "crm_mon"),
    "the disk is set aside": (f"rename {LOCAL_DISK}", "cibadmin --query"),
}


@pytest.mark.parametrize("steps", MOMENTS.values(), ids=MOMENTS)
def test_the_next_migration_reverts_a_killed_copy_and_leaves_nothing_on_the_target(steps):
    world = local_disk()
    world.guests.allow("old1", STOP)
    with held(world, "migrate old1 n3 --copy-disks", *steps) as copy:
        copy.command.end()
    assert "old1" not in invariants.find_places(world)
    done = world.kvmha("n1", "migrate old1 n1")
    assert "old1: started on n1 again" in done.out + done.err
    world.settle()
    assert invariants.find_places(world)["old1"] == "n1"
    folder, _, name = LOCAL_DISK.rpartition("/")
    assert [world.nodes[node].host.list_names(folder) for node in ("n1", "n3")] == [[name], []]
    assert invariants.find_leftovers(world) == []
    assert "already runs on n1" in world.kvmha("n1", "migrate old1 n1", rc=2).err


@pytest.mark.parametrize("failing_step", ["none", "stop-helper follow-disks"])
def test_a_guest_stops_between_the_switch_of_its_disk_and_the_next_monitor(failing_step):
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    steps = []
    with held(world, "disk move db1 vda one", "blockJobAbort", "setMetadata", "cibadmin") as move:
        move.command.end()
        world.on_step = lambda _process, name: steps.append(name) or name.endswith(failing_step)
        world.kvmha("n1", "guest stop db1", rc=0)
        world.on_step = None
    assert "/usr/lib/kvmha/stop-helper follow-disks" in steps
    world.kvmha("n1", "disk move db1 vda one")
    world.kvmha("n1", "guest start db1", rc=0)
    assert "db1" in invariants.find_places(world)
