"""A command that makes a guest is a repetition if it is the same order; an import also needs the same source."""

from __future__ import annotations

import pytest

from kvmha.actions.guest_config.pool_guest import PoolGuest
from kvmha.store import blocks
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, pair
from tests.sim.described import unchanged
from tests.sim.guests import END, REWIND, STOP
from tests.sim.tools import images
from tests.sim.verbs import backups
from tests.sim.verbs.guests import (
    IMAGE,
    IMPORT,
    NEW,
    SOURCE,
    created,
    find_defined,
    find_qemu,
    stopped_db1,
    to_import,
    with_files,
)

CARD = "<interface type='bridge'><source bridge='br0'/></interface>"


def touch(world, path):
    world.sleep(60)
    world.nodes["n1"].files.find(path).changed_at = world.wall_clock()


def repeat(world, line):
    """Type a finished command again, check that it changes nothing, and return what it prints."""
    out = unchanged(world, line, rc=0)
    assert "new1: unchanged" in out
    assert "guest remove" not in out
    return out


def test_an_import_is_repeated_only_with_its_arguments_and_its_source():
    world = to_import()
    world.kvmha("n1", IMPORT, rc=0)
    assert '"result": "unchanged"' in world.kvmha("n1", f"{IMPORT} --json", rc=0).out
    assert "was made with other arguments" in world.kvmha("n1", f"{IMPORT} priority=5", rc=2).err
    assert "has not passed --try" in world.kvmha("n1", f"{IMPORT} --try", rc=2).err
    touch(world, SOURCE)
    assert "its source has changed since (to replace it and lose all that it has" in world.kvmha("n1", IMPORT, rc=2).err
    world.kvmha("n1", "guest remove old1 --confirm old1", rc=0)
    world.kvmha("n1", IMPORT, rc=0)
    assert "exists already, made by" in world.kvmha("n1", IMPORT, rc=0).out


def test_a_guest_of_last_weeks_image_is_unchanged():
    world = created()
    line = f"guest create new1 {NEW} disk=16M pool=one image={IMAGE}"
    assert "changed since" not in repeat(world, line)
    world.sleep(60)
    images.create(world.nodes["n1"], IMAGE, "qcow2", 8 << 20).write(0, b"a newer system")
    assert "cloud-init has changed since" in repeat(world, line)


def test_so_is_one_of_other_user_data():
    world = with_files()
    line = f"guest create new1 {NEW} disk=16M pool=one image={IMAGE} user-data=/root/user-data"
    world.guests.allow("new1", END)
    for _ in range(2):
        world.kvmha("n1", line, rc=0)
    world.nodes["n1"].files.put("/root/user-data", "#cloud-config\nhostname: other\n")
    assert "cloud-init has changed since" in repeat(world, line)


def test_a_clone_is_unchanged_whatever_its_origin_has_done():
    world = stopped_db1()
    line = "guest clone db1 new1 --stopped"
    world.kvmha("n1", line, rc=0)
    assert "changed since" not in repeat(world, line)
    assert "with other arguments" in world.kvmha("n1", f"{line} --keep-identity", rc=2).err
    world.kvmha("n1", "guest start db1", rc=0)
    assert "db1 may have changed since" in repeat(world, line)
    world.kvmha("n1", "guest stop db1", rc=0)
    assert "db1 has changed since" in repeat(world, line)


def test_a_guest_is_unchanged_after_the_clusters_image_was_replaced():
    world = with_files()
    line = f"guest create new1 {NEW} disk=16M pool=one image=debian"
    add = "image add /root/debian.raw --name debian"
    world.nodes["n1"].files.put("/root/debian.raw", pair.BOOT_SECTOR)
    backups.run(world, add, line)
    world.nodes["n1"].files.put("/root/debian.raw", pair.BOOT_SECTOR * 2)
    backups.run(world, "image remove debian", add)
    assert "has changed since" in repeat(world, line)


def test_a_clone_is_unchanged_after_an_edit_of_its_user_data():
    world = with_files()
    line = "guest clone web1 new1 user-data=/root/user-data"
    world.guests.allow("new1", END)
    world.kvmha("n1", line, rc=0)
    world.nodes["n1"].files.put("/root/user-data", "#cloud-config\nhostname: other\n")
    assert "cloud-init has changed since" in repeat(world, line)


def test_so_is_one_whose_disks_keep_no_order_as_in_earlier_releases(monkeypatch):
    world = stopped_db1()
    line = "guest clone db1 new1 --stopped"
    with monkeypatch.context() as earlier:
        earlier.setattr(PoolGuest, "set_source", lambda *_arguments: None)
        world.kvmha("n1", line, rc=0)
    assert "changed since" not in repeat(world, line)


def test_on_devices_the_clusters_history_tells_whether_the_origin_has_run():
    world = pair.pair()
    line = "guest clone web1 new1 --stopped"
    world.guests.allow("web1", STOP)
    for each in ("guest stop web1", line, line, "guest start web1", "guest stop web1"):
        world.kvmha("n1", each, rc=0)
    assert "web1 has changed since" in repeat(world, line)


def test_a_guest_that_was_added_from_one_backup_is_not_taken_for_that_of_another():
    world = backups.run(backups.with_backup(), "backup run web1")
    world.guests.allow("web1", STOP, REWIND)
    line = "backup restore web1 --add --stopped --confirm web1"
    first = next(iter(backups.read_backups(world, "web1")))
    backups.run(world, "guest remove web1 --confirm web1", line, line)
    assert "with other arguments" in world.kvmha("n1", f"{line} --id {first}", rc=2).err


@pytest.mark.parametrize(("new", "code", "name"), [("db2", 0, "db2"), ("web1", 1, "db1")])
def test_an_unfinished_renaming_of_an_earlier_guest_is_not_taken_for_this_one(new, code, name):
    world = stopped_db1()
    note = {f"kvmha-renames-{new}": "db1 1.0"}
    pair.edit_cib(world, lambda root: own_properties.write(root, blocks.RENAMES, note))
    world.kvmha("n1", f"guest rename db1 {new}", rc=code)
    assert find_defined(world, name)


@clusters.stored
def with_card():
    world = clusters.empty_nodes()
    for node in world.nodes.values():
        for bridge in ("br0", "br1"):
            node.files.make_folders(f"/sys/class/net/{bridge}/bridge")
    clusters.add_guest(world, "n1", "erp", "raw", fields="prefers=n1", devices=CARD)
    return world


@pytest.mark.parametrize(("field", "runs"), [("", False), ("network=br9:br1", False), ("network=br0:br1", True)])
def test_a_clone_with_the_addresses_of_its_origin_stays_stopped(field, runs):
    world = with_card()
    line = f"guest clone erp test {field}"
    for option in ("--dry-run", ""):
        assert ("stays stopped" in world.kvmha("n1", f"{line} {option}", rc=0).out) != runs
    world.settle()
    assert (bool(find_qemu(world, "test")), "br1" in find_defined(world, "test").xml) == (runs, runs)
