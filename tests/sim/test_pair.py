"""Single cases on the pair with DRBD; verbs/pair.py has those that meet every fault."""

from __future__ import annotations

from tests.sim import clusters, faults, invariants
from tests.sim.pair import NODES, apply, pair
from tests.sim.verbs.pair import has_disks


def test_a_guest_on_drbd_gets_its_first_disk_on_nfs():
    """That changes its resource, so that its room is checked; the file is not there yet."""
    world = pair()
    clusters.share_folder(world, NODES)
    apply(world, f"  - {{name: one, folder: {clusters.SHARED}/one}}\n")
    world.kvmha("n1", "disk add web1 8M pool=one", rc=0)
    assert [sorted(qemu.disks) for qemu in invariants.find_qemus(world)] == [["vda", "vdb", "vdc"]]


def test_a_disk_is_added_whose_peer_was_lost_while_it_was_made():
    """The second command clears the failures of the replica, which counts as stopped until it is probed."""
    world = pair()

    def cut_power_at_start(process, name):
        if name == "drbdadm adjust web1-vdc" and process.node.name == "n2":
            invariants.cut_power(world, process.node)

    world.on_step = cut_power_at_start
    world.kvmha("n1", "disk add web1 12M", rc=1)
    world.on_step = None
    faults.end_all(world)
    world.kvmha("n1", "disk add web1 12M", rc=0)
    assert has_disks(world, "web1", vda=16, vdb=8, vdc=12)


def test_a_guest_runs_on_after_a_migration_that_fails():
    world = pair()
    world.on_step = lambda _process, name: "migrate web1: memory" in name
    world.kvmha("n1", "migrate web1 n2", rc=1)
    world.settle()
    assert invariants.find_places(world) == {"web1": "n1"}


def test_a_guest_on_drbd_that_is_not_in_the_description_takes_one_line_of_the_differences():
    printed = pair().kvmha("n1", "cluster diff /root/cluster.yaml", rc=0).out
    # This pair was made by cluster apply alone, and so lacks the host files.
    assert printed.partition("host file differs")[0] == "guests that are not in the description, kept: web1\n"
