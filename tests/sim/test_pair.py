"""Single cases on the pair with DRBD; verbs/pair.py has those that meet every fault."""

from __future__ import annotations

from tests.sim import clusters, invariants
from tests.sim.pair import NODES, apply, pair


def test_a_guest_on_drbd_gets_its_first_disk_on_nfs():
    """That changes its resource, so that its room is checked; the file is not there yet."""
    world = pair()
    clusters.share_folder(world, NODES)
    apply(world, f"  - {{name: one, folder: {clusters.SHARED}/one}}\n")
    world.kvmha("n1", "disk add web1 8M pool=one", rc=0)
    assert [sorted(qemu.disks) for qemu in invariants.find_qemus(world)] == [["vda", "vdb", "vdc"]]
