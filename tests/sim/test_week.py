"""The week after a failure: one host of the pair does the daily verbs, and the other one returns or is replaced."""

from __future__ import annotations

import json

import pytest

from kvmha.policy.disks.pools import KEPT_S
from kvmha.policy.values.units import MIB
from tests.sim import clusters, invariants
from tests.sim.driver import check_end
from tests.sim.guests import DROP, END, STOP
from tests.sim.moments import held
from tests.sim.pair import empty_pair, pair, replica, snapshots
from tests.sim.tools import images, timers
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.tools.lvm import CHUNK, Lvm, ThinVolume
from tests.sim.verbs.cluster import DESCRIPTION
from tests.sim.verbs.pair import list_volumes, read_disks
from tests.sim.week import FIELDS, bring_back, catch_up, describe_pools, lose, set_up_pair, wipe, without_n2

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")


def run(world, *lines, node="n1"):
    for line in lines:
        world.kvmha(node, line, rc=0)
        world.settle()


def list_failures(world):
    return invariants.find_partitions(world)[0].cib.root.xpath("//nvpair[starts-with(@name, 'fail-count')]/@name")


def test_one_host_is_enough_for_a_week():
    world = set_up_pair()
    run(world, f"guest create web1 {FIELDS} prefers=n2", "disk add web1 8M pool=slow", "backup run web1")
    run(world, f"guest create base {FIELDS} --stopped")
    lose(world, "n2")
    timers.wait_for_watch(world)
    lose(world, "n1")
    world.nodes["n1"].is_broken = False
    world.nodes["n1"].power_on()
    world.sleep(60)
    run(world, "cluster start --without n2")
    assert invariants.find_places(world) == {"web1": "n1"}
    world.guests.end_orders(invariants.find_qemus(world))

    n1 = world.nodes["n1"]
    n1.files.put("/root/pve/qemu-server.conf", "name: old1\nmemory: 512\nvirtio0: local:vm-101-disk-0,size=8M\n")
    images.create(n1, "/root/pve/disk-drive-virtio0.raw", "raw", 8 * MIB).write(0, b"imported")
    run(
        world,
        "guest clone base db1 --keep-identity",
        "guest import /root/pve boot=virtio0",
        "backup restore web1 --new web2",
    )
    run(world, "disk grow web1 vda 12M", "disk move web1 vdb fast", "snapshot create web1")
    world.skip_time(KEPT_S + 60)
    run(world, "pool prune")
    assert "web1-vdb" not in list_volumes(world, "n1")
    for words in ("n2 has no replica of db1-vda", "too small a replica of web1-vda", "still has the deleted web1-vdb"):
        assert words in describe_pools(world)

    wipe(world, "n2", "/etc/corosync", "/var/lib/pacemaker")
    bring_back(world, "n2")
    run(world, f"node replace n2 {DESCRIPTION}")
    catch_up(world)
    assert not list_failures(world)
    check_end(world)

    lose(world, "n1")
    run(world, "guest start old1", node="n2")
    assert invariants.find_places(world) == dict.fromkeys(("web1", "web2", "db1", "old1"), "n2")
    assert b"imported" in replica(world, "n2", "old1-vda").records.values()


def test_a_drained_host_catches_up_when_it_is_undrained():
    world = pair()
    timers.stop(world)
    run(world, "drain n2")
    assert "run the command on n1" in world.kvmha("n2", "disk add web1 8M", rc=2).err
    run(world, "disk add web1 8M", "disk grow web1 vda 24M", "snapshot create web1", "cluster apply /root/cluster.yaml")
    assert "by hand" not in world.kvmha("n1", "cluster diff /root/cluster.yaml").out, "--overwrite would end it"
    run(world, "undrain n2")
    assert replica(world, "n2", "web1-vda") is replica(world, "n2", "web1-vdc") is None
    assert "on n2 has to catch up" in world.kvmha("n1", "guest clone web1 web2 --keep-identity", rc=2).err
    catch_up(world)
    assert not list_failures(world)
    assert len(replica(world, "n2", "web1-vdc").lower.blocks) == len(replica(world, "n1", "web1-vdc").lower.blocks)


def test_a_replica_that_an_interrupted_command_has_left_on_the_absent_host_is_made_again():
    """It calls itself UpToDate, and is empty."""
    world = pair()

    with held(world, "disk add web1 12M", "drbdsetup down web1-vdc") as add:
        world.nodes["n2"].power_off()
        world.nodes["n2"].is_broken = True
        add.command.end()
    run(world, "disk add web1 12M")
    assert "web1-vdc" in list_volumes(world, "n2")
    bring_back(world, "n2")
    catch_up(world)


@pytest.mark.slow(rare="a host that returns between two steps of the command")
def test_a_disk_does_not_grow_past_a_host_that_has_just_come_back():
    world = without_n2()
    with held(world, "disk grow web1 vda 24M", "events2", "events2", "cibadmin --query") as grow:
        world.nodes["n2"].is_broken = False
        world.nodes["n2"].power_on()
        world.sleep(120)
    assert "n2 has just started its replica" in grow.done.err
    run(world, "disk grow web1 vda 24M")
    catch_up(world)


def test_old_data_are_not_cloned_while_the_host_with_the_newer_ones_is_off():
    world = pair()
    world.guests.allow("web1", STOP, END)
    world.cut_path("drbd")
    world.sleep(120)
    run(world, "guest stop web1")
    lose(world, "n1")
    assert replica(world, "n2", "web1-vda").disk == UP_TO_DATE
    world.kvmha("n2", "cluster watch", rc=0)
    assert "may not be current" in world.kvmha("n2", "guest clone web1 web2 --keep-identity", rc=2).err


def test_a_deleted_disk_stays_on_the_returning_host_if_that_has_a_guest_with_it():
    world = without_n2()
    world.guests.allow("web1", DROP)
    run(world, "disk remove web1 vdb")
    world.skip_time(KEPT_S + 60)
    run(world, "pool prune", "pool prune")
    path = "/etc/libvirt/qemu/own.xml"
    source = read_disks(world)["web1-vdb"].source
    disk = f"<disk type='block' device='disk'><source dev='{source}'/><target dev='vda'/></disk>"
    world.nodes["n2"].files.put(path, clusters.DOMAIN.format(name="own", uuid="0" * 32, disks=disk))
    bring_back(world, "n2")
    timers.wait_for_watch(world)
    assert "web1-vdb" in list_volumes(world, "n2")
    world.nodes["n2"].files.remove(path)
    run(world, "pool repair n2")
    assert "web1-vdb" not in (*list_volumes(world, "n2"), *read_disks(world))


def test_a_snapshot_that_was_removed_without_a_host_does_not_come_back_with_it():
    world = pair()
    timers.stop(world)
    name = json.loads(world.kvmha("n1", "snapshot create web1 --json", rc=0).out)["created"][0]["id"]
    lose(world, "n2")
    run(world, f"snapshot remove web1 {name}")
    assert "snapshots" not in world.kvmha("n1", "cluster diff /root/cluster.yaml").out
    bring_back(world, "n2")
    assert snapshots(world, "n2")
    assert name not in world.kvmha("n2", "snapshot list web1").out
    timers.resume(world)
    timers.wait_for_watch(world)
    assert not snapshots(world, "n2")


@pytest.mark.slow(rare="a pool on two of three nodes")
def test_a_third_node_works_on_a_pair_of_which_one_is_off_and_is_not_needed_itself():
    world = empty_pair(("n1", "n2", "n3"))
    invariants.watch(world)
    lose(world, "n2")
    run(world, f"guest create web1 {FIELDS} prefers=n1", "disk add web1 8M")
    world.guests.allow("web1", STOP, DROP)
    run(world, "guest stop web1", "disk move web1 vdb slow", "guest start web1", node="n3")
    bring_back(world, "n2")
    catch_up(world)
    lose(world, "n3")
    run(world, "pool prune web1-vdb --now --confirm web1-vdb")


@pytest.mark.slow(rare="the first boot on a disk that the command holds")
def test_a_guest_has_its_first_boot_on_the_last_host():
    world = without_n2()
    world.nodes["n1"].files.put("/root/user-data", "#cloud-config\nhostname: db1\n")
    world.guests.allow("db1", END)
    run(world, f"guest create db1 {FIELDS} user-data=/root/user-data")
    bring_back(world, "n2")
    catch_up(world)
    run(world, "migrate db1 n2")


def test_a_repair_says_that_the_only_replica_is_on_a_host_that_is_off():
    world = without_n2()
    timers.stop(world)
    world.guests.allow("web1", STOP, END)
    run(world, "disk add web1 4M", "guest stop web1")
    bring_back(world, "n2")
    lose(world, "n1")
    done = world.kvmha("n2", "pool repair n2", rc=1)
    assert ("online has current data of web1-vdc" in done.err, done.out) == (True, "")


@pytest.mark.lasting_fault("a foreign volume has the name of a replica")
def test_a_replica_that_cannot_be_made_holds_up_no_other():
    world = without_n2()
    timers.stop(world)
    lvm = world.nodes["n2"].part(Lvm)
    foreign = lvm.volumes["vg0/web1-vdc"] = ThinVolume("vg0/web1-vdc", lvm.pools["vg0/pool"], 8 * MIB, ())
    run(world, "disk add web1 8M", "disk grow web1 vdb 12M")
    bring_back(world, "n2")
    assert "vg0/web1-vdc that does not belong to this disk" in world.kvmha("n2", "cluster watch", rc=1).err
    world.settle()
    assert lvm.volumes["vg0/web1-vdc"] is foreign
    assert replica(world, "n2", "web1-vdb").size == 12 * MIB


# ---------------------------------------------------------------------------------------------------- a new host

DATA_CHUNKS = 100


def fill(world, name):
    """Write most of a disk's data, below DRBD on both nodes."""
    for node in ("n1", "n2"):
        for chunk in range(20, 20 + DATA_CHUNKS):
            replica(world, node, name).lower.write(chunk * CHUNK + 8192, name.encode())


def resize_pool(world, node, chunks):
    world.nodes[node].part(Lvm).pools["vg0/pool"].size = chunks * CHUNK


@clusters.stored
def with_clones():
    """Return the pair with a template and two clones of it, and a guest whose data are its own."""
    world = pair()
    run(world, f"guest create base {FIELDS} --stopped", f"guest create idle {FIELDS} --stopped priority=0")
    for name in ("base-vda", "idle-vda"):
        fill(world, name)
    run(world, *(f"guest clone base {name} --keep-identity --stopped" for name in ("c1", "c2")))
    return world


def replace_disks(world, chunks):
    lose(world, "n2")
    wipe(world, "n2")
    resize_pool(world, "n2", chunks)
    bring_back(world, "n2")


def test_clones_share_their_blocks_on_a_new_host_and_the_pool_warns_that_they_may_not():
    world = with_clones()
    assert "new host" not in world.kvmha("n1", "pool list", rc=0).out
    resize_pool(world, "n1", 450)
    assert "new host" not in world.kvmha("n1", "pool list", rc=0).out, "only one clone at a time needs all its room"
    resize_pool(world, "n1", 360)
    (problem,) = json.loads(world.kvmha("n1", "pool list --json", rc=1).out)[0]["problems"]
    assert problem["said"].startswith("a new host would need up to 2")
    assert problem["said"] in describe_pools(world)
    replace_disks(world, 360)
    run(world, "pool repair n2")
    catch_up(world)
    used = [world.nodes[node].part(Lvm).pools["vg0/pool"].used for node in ("n1", "n2")]
    assert used[1] <= used[0]
    assert not list_failures(world)


def test_a_host_with_too_small_a_pool_gets_what_fits_by_priority():
    world = with_clones()
    run(world, "guest remove c1 --confirm c1", "guest remove c2 --confirm c2", "guest set idle priority=50")
    replace_disks(world, 160)
    refused = world.kvmha("n1", "pool repair n2", rc=1).err
    assert "n2 has no free space for base-vda, c1-vda, c2-vda" in refused
    world.settle()
    timers.wait_for_watch(world)
    assert [bool(replica(world, "n2", f"{name}-vda")) for name in ("web1", "idle", "base")] == [True, True, False]
    assert not list_failures(world)
    resize_pool(world, "n2", 1000)
    run(world, "pool repair n2")
    catch_up(world)
