"""The verbs on the pair with DRBD."""

from __future__ import annotations

import functools
import json

from kvmha.policy.disks.pools import KEPT_S, READY
from kvmha.policy.values.units import MIB
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import comparisons, pool_disks
from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import DROP, END, REWIND
from tests.sim.pair import IMAGE, NODES, add_pools, edit_cib, pair, replica, snapshots
from tests.sim.tools.drbd_replica import PRIMARY, UP_TO_DATE
from tests.sim.tools.lvm import Lvm

VDA = "web1-vda"
VDB = "web1-vdb"

# -------------------------------------------------------------- what is achieved


def read_disks(world):
    """Return the cluster's records of disks in pools, by name."""
    return pool_disks.read(cib.parse(invariants.find_partitions(world)[0].cib.text))


def list_volumes(world, node):
    return [name.partition("/")[2] for name in world.nodes[node].part(Lvm).volumes]


def is_replicated(world, *names):
    """Tell whether both nodes have the same data of these disks, and know it; and whether one is primary at most."""
    for name in names:
        one, other = sides = [replica(world, node, name) for node in NODES]
        if None in sides or not all(side.disk == side.peer_disk == UP_TO_DATE for side in sides):
            return False
        are_both_primary = one.role == other.role == PRIMARY
        if one.records != other.records or are_both_primary or one.net["allow-two-primaries"] != "no":
            return False
    return True


def has_disks(world, guest, **sizes):
    """Tell whether a guest runs with just these disks of so many MiB, and nothing else was made or is half done."""
    qemu = next((each for each in invariants.find_qemus(world) if each.name == guest), None)
    if qemu is None or {target: disk.image.size // MIB for target, disk in qemu.disks.items()} != sizes:
        return False
    disks = read_disks(world).values()
    used = [disk.name for disk in disks if disk.guest == guest and not disk.unused_since]
    is_recorded = len(used) == len(sizes) and all(disk.state == READY and not disk.work for disk in disks)
    return is_recorded and is_replicated(world, *used) and has_no_stray_volume(world)


def has_no_stray_volume(world):
    names = tuple(read_disks(world))
    return all(volume.startswith(names) for node in NODES for volume in list_volumes(world, node))


def has_moved(world):
    return invariants.find_places(world) == {"web1": "n2"} and is_replicated(world, VDA, VDB)


def is_pruned(world):
    files = [path for node in world.nodes.values() for path, _entry in node.files.walk("/etc/drbd.d") if VDB in path]
    is_down = not any(replica(world, node, VDB) for node in NODES)
    return VDB not in read_disks(world) and has_no_stray_volume(world) and is_down and not files


def is_verified(world):
    last = comparisons.read(cib.parse(invariants.find_partitions(world)[0].cib.text)).get(VDA)
    return last is not None and not last.differs_kib and is_replicated(world, VDA)


def list_snapshots(world):
    return json.loads(world.run("n1", "kvmha", "snapshot", "list", "--json").out)


def has_snapshot(world):
    return any(sorted(row["disks"]) == ["vda", "vdb"] for row in list_snapshots(world))


def has_no_snapshot(world):
    return not any(snapshots(world, node) for node in NODES)


def is_restored(world):
    is_back = all(LATER not in replica(world, "n1", name).records for name in (VDA, VDB))
    return is_back and has_disks(world, "web1", vda=16, vdb=8)


# ------------------------------------------------------------ where it is typed

LATER = 7 * MIB + (1 << 19)
"""Where the guest's own records do not lie."""


@clusters.stored
def with_old_disk():
    """web1 gave up vdb seven days ago."""

    def edit(root):
        disk = pool_disks.read(cib.read_records(root))[VDB]
        pool_disks.write(root, disk.replace(unused_since=disk.unused_since - KEPT_S, made_at=1))

    world = pair()
    world.guests.allow("web1", DROP)
    world.kvmha("n1", "disk remove web1 vdb", rc=0)
    edit_cib(world, edit)
    return world


@clusters.stored
def with_replaced_host():
    """n2 was set up anew, with empty thin pools, and has joined."""
    world = pair()
    node = world.nodes["n2"]
    node.power_off()
    node.is_broken = True
    world.settle()
    del node.parts[Lvm]
    add_pools(node)
    for path in ("/var/lib/kvmha/drbd", f"/etc/drbd.d/{VDA}.res", f"/etc/drbd.d/{VDB}.res"):
        node.files.remove(path)
    node.is_broken = False
    node.power_on()
    world.settle()
    return world


@clusters.stored
def with_old_data_alone():
    """n1 wrote on without n2, and is gone. The loss on vdb is accepted already."""
    world = pair()
    for name in (VDA, VDB):
        world.run("n2", "drbdadm", "disconnect", name)
    world.settle()
    world.guests.allow("web1", REWIND)
    invariants.cut_power(world, world.nodes["n1"])
    world.nodes["n1"].is_broken = True
    world.settle()
    world.guests.failed_nodes.clear()
    world.kvmha("n2", f"drbd promote {VDB} --accept-loss --confirm {VDB}", rc=0)
    world.settle()
    return world


@clusters.stored
def with_split_brain():
    """After the loss of its data was accepted, n1 has come back with them. Those of vdb are discarded already."""
    world = with_old_data_alone()
    world.kvmha("n2", f"drbd promote {VDA} --accept-loss --confirm {VDA}", rc=0)
    world.settle()
    world.nodes["n1"].is_broken = False
    world.nodes["n1"].power_on()
    world.settle()
    world.kvmha("n2", f"drbd heal {VDB} --discard n1 --confirm {VDB}", rc=0)
    world.settle()
    return world


@clusters.stored
def with_difference():
    """A comparison has found that n2 lacks a record of vda."""
    world = pair()
    replica(world, "n1", VDA).lower.write(LATER, b"only here")
    world.kvmha("n1", f"drbd verify {VDA}", rc=1)
    world.settle()
    return world


@clusters.stored
def with_snapshot():
    """web1 has a snapshot, and has written since."""
    world = pair()
    world.kvmha("n1", "snapshot create web1", rc=0)
    for name in (VDA, VDB):
        replica(world, "n1", name).write(LATER, b"later")
    world.settle()
    return world


@functools.cache
def find_snapshot():
    return list_snapshots(with_snapshot())[0]["id"]


def _case(line, is_done, world=pair, **more):
    return Case(line, is_done, world, name="DRBD", **{"points": 25, **more})


RESTORE = _case(
    "snapshot restore web1 --confirm web1", is_restored, with_snapshot, orders={"web1": [END, REWIND]},
)  # fmt: skip

CASES = [
    _case(
        f"guest create db1 memory=512M vcpu=1 disk=8M network=none image={IMAGE}",
        lambda world: has_disks(world, "db1", vda=8),
    ),
    _case("disk add web1 12M", lambda world: has_disks(world, "web1", vda=16, vdb=8, vdc=12), last_words="vdc added"),
    _case("disk grow web1 vda 24M", lambda world: has_disks(world, "web1", vda=24, vdb=8)),
    _case("disk remove web1 vdb", lambda world: has_disks(world, "web1", vda=16), orders={"web1": [DROP]}),
    _case("migrate web1 n2", has_moved, points=50),
    _case("pool prune", is_pruned, with_old_disk),
    # Until the copy has ended, the data are on n1 only.
    _case(
        "pool repair n2", lambda world: is_replicated(world, VDA, VDB), with_replaced_host, spared="^power cut of n1 ",
    ),
    _case(f"drbd verify {VDA}", is_verified, points=10),
    # Until the copy has ended, the data are on n1 only.
    _case(f"drbd mend {VDA}", is_verified, with_difference, points=10, spared="^power cut of n1 "),
    # Until the copy has ended, the kept data are on n2 only, and the guest must not start from those of n1.
    _case(
        f"drbd heal {VDA} --discard n1 --confirm {VDA}", lambda world: is_replicated(world, VDA), with_split_brain,
        node="n2", spared="^power cut of n2 ",
    ),
    # n2 is the last node.
    _case(
        f"drbd promote {VDA} --accept-loss --confirm {VDA}", lambda world: "web1" in invariants.find_places(world),
        with_old_data_alone, node="n2", leaves=("drbd-fence-",), spared="^(power cut|links cut) ",
    ),
    _case("snapshot create web1", has_snapshot),
    RESTORE,
    _case("snapshot remove web1 ID", has_no_snapshot, with_snapshot, find_id=find_snapshot, points=10),
]  # fmt: skip
