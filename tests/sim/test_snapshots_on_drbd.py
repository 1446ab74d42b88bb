"""kvmha snapshot create and remove on thin volumes: by hand, by the timer, beside an image, and after a new name."""

from __future__ import annotations

import json

import pytest

from tests.sim import clusters, invariants
from tests.sim.guests import DROP, END, STOP
from tests.sim.pair import NODES, apply, describe_state, fill_pool, replica, retag, snapshots
from tests.sim.tools import images, timers
from tests.sim.tools.lvm import Lvm
from tests.sim.verbs.pair import LATER, VDA, find_snapshot, list_snapshots, with_snapshot

RESTORE = "snapshot restore web1 --confirm web1"


@pytest.fixture
def world():
    world = with_snapshot()
    yield world
    world.close()


def count(world):
    return [len(snapshots(world, node, "vg0")) for node in NODES]


def refuse_logins(world):
    world.on_step = lambda _process, name: name.startswith("ssh")


def dry_then_real(world, line):
    """Return the JSON of a dry run, which has changed nothing, and of the real run."""
    before = describe_state(world)
    assert world.kvmha("n1", f"{line} --dry-run").out.endswith("dry run: nothing was changed\n")
    dry = world.kvmha("n1", f"{line} --dry-run --json")
    assert describe_state(world) == before
    results = json.loads(dry.out), json.loads(world.kvmha("n1", f"{line} --json", rc=dry.rc).out)
    assert (results[0].keys(), [each["dry_run"] for each in results]) == (results[1].keys(), [True, False])
    return results


def test_a_snapshot_is_made_on_both_nodes(world):
    for result in dry_then_real(world, "snapshot create web1"):
        assert [new["nodes"] for new in result["created"]] == [["n1", "n2"]]
    assert count(world) == [2, 2]


def test_a_node_that_is_left_out_is_named_by_a_dry_run_too(world):
    fill_pool(world, "n2", 85)
    for result in dry_then_real(world, "snapshot create web1"):
        assert result["problems"][0].startswith("web1: no snapshot on n2: thin pool vg0/pool is 85 % full")
    assert count(world) == [2, 1]


def test_the_node_of_the_guest_makes_the_snapshot(world):
    assert json.loads(world.kvmha("n2", "snapshot create web1 --dry-run --json", rc=0).out)["dry_run"]
    assert count(world) == [1, 1]
    world.kvmha("n2", "snapshot create web1", rc=0)
    assert count(world) == [2, 2]
    refuse_logins(world)
    assert world.kvmha("n2", "snapshot create web1", rc=1).err.endswith(
        "n1: cannot log in as root (run the command there)\n"
    )


def test_the_timer_makes_one_and_removes_the_one_that_is_too_many(world):
    timers.stop(world, "kvmha-snapshot.timer")
    old = json.loads(world.kvmha("n1", "snapshot create web1 --json", rc=0).out)["created"][0]["id"]
    retag(world, old, kind="timer", at=int(world.wall_clock()) - 7200)
    apply(world, "snapshots: {every: 1h, keep: 1}\n")
    for result in dry_then_real(world, "snapshot create --due"):
        assert (len(result["created"]), [each["id"] for each in result["removed"]]) == (1, [old])
    assert len(snapshots(world, "n1", "vg0")) == 2
    assert world.kvmha("n1", "snapshot create --due", rc=0).out == ""


def test_the_timer_empties_a_pool_that_is_full_but_keeps_a_clone_and_sends_an_alert(world):
    timers.stop(world, "kvmha-snapshot.timer")
    clone = ("lvcreate", "--snapshot", "--setactivationskip", "n", "--addtag=kvmha-disk=0123456789ab")
    assert world.run("n1", *clone, "--name", "web2-vda", f"vg0/{VDA}").rc == 0
    assert [row["id"] for row in list_snapshots(world)] == [find_snapshot()]
    fill_pool(world, "n1", 100)
    for result in dry_then_real(world, "snapshot create --due"):
        assert [old["id"] for old in result["removed"]] == [find_snapshot()]
    assert (count(world), "vg0/web2-vda" in world.nodes["n1"].part(Lvm).volumes) == ([0, 1], True)
    assert [entry for entry in world.nodes["n1"].log if "snapshot-removed" in str(entry)]


def test_a_snapshot_is_removed_from_all_nodes(world):
    for result in dry_then_real(world, f"snapshot remove web1 {find_snapshot()}"):
        assert (result["snapshot"]["id"], result["nodes"]) == (find_snapshot(), ["n1", "n2"])
    assert count(world) == [0, 0]


def test_a_node_that_does_not_answer_may_still_have_the_snapshot(world):
    refuse_logins(world)
    done = world.kvmha("n1", f"snapshot remove web1 {find_snapshot()}", rc=1)
    assert done.out == f"web1: snapshot {find_snapshot()} removed on n1\n"
    assert "n2: cannot list its snapshots" in done.err


# ------------------------------------------------------------------ a new name


def owners(world, node):
    return [tag for volume in snapshots(world, node, "vg0") for tag in volume.tags if tag.startswith("guest=")]


def stop(world):
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)


def test_no_new_name_that_the_snapshots_cannot_take(world):
    stop(world)
    world.on_step = lambda _process, name: name.startswith("ssh") and " lvs " in name
    assert "its snapshots cannot be renamed on n2" in world.kvmha("n1", "guest rename web1 shop", rc=2).err
    world.on_step = None
    retag(world, find_snapshot(), guest="shop")
    assert "an earlier guest has snapshots" in world.kvmha("n1", "guest rename web1 shop", rc=2).err


def test_the_snapshots_of_a_node_that_fails_follow_later_and_not_those_made_since(world):
    stop(world)
    world.on_step = lambda _process, name: name.startswith("ssh") and "--deltag" in name
    assert "not yet all its backups and snapshots" in world.kvmha("n1", "guest rename web1 shop", rc=1).err
    assert (owners(world, "n1"), owners(world, "n2")) == (["guest=shop"], ["guest=web1"])
    world.on_step, (old,) = None, snapshots(world, "n2", "vg0")
    tags = [tag for tag in sorted(old.tags) if not tag.startswith(("id=", "at="))]
    options = (f"--addtag={tag}" for tag in (*tags, "id=bb22", f"at={int(world.wall_clock()) + 100}"))
    assert world.run("n2", "lvcreate", "--snapshot", *options, "--name", f"{VDA}-kvmha-bb22", f"vg0/{VDA}").rc == 0
    world.kvmha("n1", "guest rename web1 shop", rc=0)
    assert owners(world, "n2") == ["guest=shop", "guest=web1"]


# ------------------------------------------------------------- beside an image


@clusters.stored
def with_image():
    """web1 is stopped, has no snapshot, and has the qcow2 image vdc."""
    world = with_snapshot()
    world.kvmha("n1", f"snapshot remove web1 {find_snapshot()}", rc=0)
    clusters.share_folder(world, NODES)
    apply(world, f"  - {{name: one, folder: {clusters.SHARED}/one}}\n")
    world.kvmha("n1", "disk add web1 8M pool=one", rc=0)
    stop(world)
    world.guests.allow("web1", END, DROP)
    world.settle()
    return world


def open_image(world):
    (guest,) = invariants.defined_guests(invariants.find_partitions(world)[0])
    return images.Image(world.nodes["n1"], next(path for path in guest.paths if path.startswith("/srv")), "qcow2")


def write_while_stopped(world):
    assert world.run("n1", "drbdsetup", "primary", "100").rc == 0
    replica(world, "n1", VDA).write(LATER, b"since")
    assert world.run("n1", "drbdsetup", "secondary", "100").rc == 0


def test_both_parts_are_made_restored_and_removed_as_one():
    world = with_image()
    disks = (open_image(world), replica(world, "n1", VDA))
    before = [dict(disk.records) for disk in disks]
    world.kvmha("n1", "snapshot create web1", rc=0)
    (row,) = list_snapshots(world)
    assert (sorted(row["disks"]), row["nodes"], row["missing"]) == (["vda", "vdb", "vdc"], ["n1", "n2"], [])
    disks[0].write(LATER, b"since")
    write_while_stopped(world)
    world.kvmha("n1", RESTORE, rc=0)
    assert ([open_image(world).records, disks[1].records], invariants.find_leftovers(world)) == (before, [])
    assert [sorted(each["disks"]) for each in list_snapshots(world)] == [["vda", "vdb", "vdc"]] * 2
    for each in list_snapshots(world):
        world.kvmha("n1", f"snapshot remove web1 {each['id']}", rc=0)
    assert (list_snapshots(world), open_image(world).qcow2.snapshots) == ([], {})


@pytest.mark.parametrize("lost", ["vda", "vdc"])
def test_one_part_alone_is_not_restored(lost):
    world = with_image()
    world.kvmha("n1", "snapshot create web1", rc=0)
    if lost == "vdc":
        world.kvmha("n1", "disk remove web1 vdc", rc=0)
    for node in NODES if lost == "vda" else ():
        world.run(node, "lvremove", "--yes", *(each.name for each in snapshots(world, node)))
    write_while_stopped(world)
    assert f"lacks {lost}" in world.kvmha("n1", RESTORE, rc=2).err
    assert replica(world, "n1", VDA).records[LATER] == b"since"


def test_a_disk_that_has_moved_from_drbd_to_an_image_is_named():
    world = with_image()
    world.kvmha("n1", "disk remove web1 vdc", rc=0)
    world.kvmha("n1", "snapshot create web1", rc=0)
    world.kvmha("n1", "disk move web1 vda one", rc=0)
    assert "vda is not the same disk" in world.kvmha("n1", RESTORE, rc=2).err


def test_if_no_node_makes_its_volume_the_image_keeps_nothing():
    world = with_image()
    world.on_step = lambda _process, name: "lvcreate" in name
    assert "Input/output error" in world.kvmha("n1", "snapshot create web1", rc=1).err
    assert open_image(world).qcow2.snapshots == {}
