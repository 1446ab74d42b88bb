"""What kvmha disk and kvmha pool refuse, so that no disk loses data."""

from __future__ import annotations

from unittest import mock

import pytest

from kvmha.features.guests.disks import mirror
from kvmha.features.guests.disks import move as disk_move
from kvmha.policy.disks.pools import DELETING
from kvmha.storage import disk_switch
from kvmha.tools.libvirt.disk_changes import DiskChanges
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.pacemaker.cib import kept_stopped
from kvmha.tools.pacemaker.cib import pool_disks as disk_records
from tests.sim import clusters, invariants
from tests.sim.files import Folder
from tests.sim.guest_stories import edit_cib
from tests.sim.guests import DROP, STOP
from tests.sim.moments import held, held_at_call
from tests.sim.refusals import (
    assert_refused,
    edit_definition,
    edit_description,
    edit_stored,
    kill_before,
    open_by_hand,
)
from tests.sim.tools import images
from tests.sim.verbs.backups import (
    run,
)
from tests.sim.verbs.disks import (
    MIB,
    find_disks,
    list_pool,
    pool_disks,
    read_records,
    stopped_guest,
    unused_disk,
)
from tests.sim.verbs.guests import find_defined, find_qemu, paused_db1


def test_a_disk_that_has_grown_further_meanwhile_does_not_shrink():
    world = pool_disks()
    image = find_qemu(world, "db1").disks["vdb"].image
    with held(world, "disk grow db1 vdb 32M", "cibadmin --patch") as grow:
        image.resize(64 * MIB)
        image.write(48 * MIB, b"late")
    assert image.size == 64 * MIB
    assert image.read(48 * MIB, 4) == b"late"
    assert grow.done.rc == 1
    assert "was grown further in the meantime" in grow.done.err


DISK_OF_DB1 = f"{clusters.SHARED}/db1-vda.qcow2"

ENCRYPTION = (
    "<encryption format='luks'><secret type='passphrase' uuid='00000000-0000-4000-8000-0000000000bb'/></encryption>"
)

MOVE = "disk move db1 vda one"


def assert_on_old_disk(world):
    assert find_qemu(world, "db1").disks["vda"].image.path == DISK_OF_DB1
    assert find_disks(world, "db1")["vda"].path == DISK_OF_DB1


def test_the_disk_of_a_stopped_guest_that_has_grown_further_meanwhile_does_not_shrink():
    world = stopped_guest()
    path = find_disks(world, "web1")["vdb"].path
    with held(world, "disk grow web1 vdb 32M", "qemu-img resize") as grow:
        images.Image(world.nodes["n1"], path, "raw").resize(64 * MIB)
    assert images.read_size(world.nodes["n1"], path, "raw") == 64 * MIB
    assert grow.done.rc == 1


def test_a_guest_that_has_stopped_meanwhile_is_not_said_to_have_a_larger_disk():
    world = pool_disks()
    world.guests.allow("db1", STOP)
    with held(world, "disk grow db1 vdb 32M", "cibadmin --patch") as grow:
        grow.unrefused("n2", "guest stop db1")
    assert "was stopped or changed while vdb was being grown" in grow.done.err
    assert [disk.size for disk in read_records(world)] == [16 * MIB]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("disk add db1 {}", "is attached already, as vdb"),
        ("disk add web1 {}", "is a disk of db1"),
        ("pool prune {0} --now --confirm {0}", "in use by db1"),
        ("disk remove db1 vda", "vda is the disk that it boots from"),
    ],
)
def test_a_disk_in_use_is_not_given_away(line, message):
    world = pool_disks()
    (disk,) = read_records(world)
    assert_refused(world, line.format(disk.name), message)


def test_a_target_that_is_another_disk_from_the_next_start_on_is_not_changed():
    world = clusters.three_nodes()
    other = f"{clusters.SHARED}/other.qcow2"
    images.create(world.nodes["n1"], other, "qcow2", 16 * MIB)
    # The guest is meant to lose its records with the next start.
    world.watchers.remove(invariants.check_disks)
    world.guests.is_watched = False
    edit_definition(world, "db1", DISK_OF_DB1, other)
    for line in (MOVE, "disk grow db1 vda 32M"):
        assert_refused(world, line, f"is {DISK_OF_DB1} now, and {other} from its next start on")


def test_a_disk_that_only_the_running_guest_has_is_not_moved():
    world = clusters.three_nodes()
    world.guests.allow("web1", DROP)
    edit_definition(world, "web1", "dev='vdb'", "dev='vdc'")
    assert_refused(world, "disk move web1 vdb one", "is attached, but not in its definition")


def test_the_disk_of_a_paused_guest_is_not_moved():
    assert_refused(paused_db1(), MOVE, "belongs to a guest that is paused")


def test_the_half_copy_of_an_interrupted_move_is_used_for_nothing_else():
    world = stopped_guest()
    kill_before(world, "disk move web1 vda one", "qemu-img convert")
    (copy,) = read_records(world)
    assert_refused(world, "disk move web1 vda two", "has an unfinished move to one")
    assert_refused(world, f"disk add db1 {copy.name}", "is unfinished, or being deleted")


def test_a_move_that_has_switched_is_not_cancelled():
    world = clusters.three_nodes()
    kill_before(world, MOVE, "blockJobAbort", "resume db1", "cibadmin --patch")
    assert_refused(world, "disk move db1 vda --cancel", "is in one already")


def test_a_move_is_not_continued_with_a_disk_that_has_grown():
    world = clusters.three_nodes()
    kill_before(world, MOVE, "blockCopy")
    find_qemu(world, "db1").disks["vda"].image.resize(32 * MIB)
    assert_refused(world, MOVE, "has changed since its move began")
    world.kvmha("n1", "disk move db1 vda --cancel", rc=0)


def test_a_guest_that_migrates_before_its_copy_stays_on_its_disk():
    world = clusters.three_nodes()
    with held(world, MOVE, "qemu-img create") as move:
        move.unrefused("n3", "migrate db1 n3")
    assert "was stopped, migrated or changed in the meantime" in move.done.err
    assert_on_old_disk(world)


def test_a_new_disk_does_not_take_the_target_that_another_has_got_meanwhile():
    world = clusters.three_nodes()
    other = f"{clusters.SHARED}/other.raw"
    images.create(world.nodes["n1"], other, "raw", 16 * MIB)
    disk = clusters.DISK.format(image_format="raw", path=other, target="vdb")
    with held(world, "disk add db1 16M pool=one", "cibadmin --patch") as add:
        edit_stored(world, "db1", "</devices>", f"{disk}</devices>")
    assert "another command has added a disk vdb in the meantime" in add.done.err
    assert find_defined(world, "db1").paths == [DISK_OF_DB1, other]


def test_prune_keeps_a_file_that_a_program_has_open():
    world = unused_disk()
    (name,) = list_pool(world, "one")
    with held(world, "pool prune", "cibadmin --patch") as prune:
        open_by_hand(world, "n3", f"{clusters.SHARED}/one/{name}")
    assert list_pool(world, "one") == [name]
    assert "may be in use" in prune.done.err


@pytest.mark.parametrize(
    ("element", "message"),
    [
        ("<shareable/>", "change the disk by hand"),
        ("<transient/>", "is transient"),
        (ENCRYPTION, "pools do not encrypt"),
    ],
    ids=["shared", "transient", "encrypted"],
)
def test_a_disk_is_not_moved_if_its_copy_would_be_another_kind_of_disk(element, message):
    world = clusters.three_nodes()
    world.guests.allow("web1", DROP)
    edit_stored(world, "web1", "<target dev='vdb'", f"{element}<target dev='vdb'")
    assert_refused(world, "disk move web1 vdb one", message)


def test_the_disks_of_a_guest_stay_as_they_are_during_a_block_job():
    world = clusters.three_nodes()
    with held(world, "disk move web1 vda one", "blockCopy", "blockJobSetSpeed") as move:
        move.command.end()
    assert_refused(world, "disk grow web1 vdb 32M", "a block job of vda is under way")


@pytest.mark.forged("the mark of a restore, without a backup")
def test_a_copy_of_a_disk_that_a_restore_may_have_written_is_not_used():
    world = stopped_guest()
    paths = find_defined(world, "web1").paths
    with held(world, "disk move web1 vda one", "qemu-img convert", "crm_simulate") as move:
        edit_cib(world, lambda root: kept_stopped.stop_resources(root, ["web1"], note="vda"))
    assert "may have been in use during the copy" in move.done.err
    assert find_defined(world, "web1").paths == paths


def test_a_disk_that_is_defined_again_during_its_removal_is_not_given_up():
    world = pool_disks()
    world.guests.allow("db1", DROP)
    (made,) = read_records(world)
    disk = clusters.DISK.format(image_format="qcow2", path=made.source, target="vdb")
    with held(world, "disk remove db1 vdb", "detachDevice") as remove:
        edit_stored(world, "db1", "</devices>", f"{disk}</devices>")
    assert "again, but the running guest does not" in remove.done.err
    assert [each.unused_since for each in read_records(world)] == [0]


def test_a_guest_does_not_get_a_disk_whose_deletion_has_begun_meanwhile():
    world = unused_disk()
    (old,) = (disk for disk in read_records(world) if disk.unused_since)
    with held(world, f"disk add web1 {old.name} --override", "kvmha-probe") as add:
        edit_cib(world, lambda root: disk_records.write(root, old.replace(state=DELETING)))
    assert "deleted in the meantime" in add.done.err
    assert list(find_disks(world, "web1")) == ["vda", "vdb"]


def test_a_node_that_lacks_the_mount_of_a_pool_neither_makes_nor_forgets_a_disk():
    world = unused_disk()
    files = world.nodes["n3"].files
    files.put(clusters.SHARED, Folder(world.new_volume()))
    assert_refused(world, "disk add db1 16M pool=one", "n3 has no folder", node="n3")
    assert "n3 has no folder" in world.kvmha("n3", "pool prune").err
    assert len(read_records(world)) == 2


def test_a_node_that_is_alone_in_service_makes_no_disk_on_its_own_file_system():
    world = clusters.empty_nodes(2)
    world.nodes["n1"].files.make_folders("/srv/local")
    edit_description(world, "n1", f"{clusters.SHARED}/two", "/srv/local")
    run(world, "drain n2")
    clusters.add_guest(world, "n1", "db1", "qcow2", fields="--override")
    assert_refused(world, "disk add db1 16M pool=two", "is on a file system that only n1 has")


def test_a_guest_whose_copy_is_cancelled_stays_on_its_disk():
    world = clusters.three_nodes()
    with held(world, MOVE, "blockJobSetSpeed") as move:
        world.after(0.001, find_qemu(world, "db1").disks["vda"].mirror.cancel)
    assert "the copy of vda has failed" in move.done.err
    assert_on_old_disk(world)


def test_a_guest_whose_switch_to_the_copy_fails_stays_on_its_disk():
    world = clusters.three_nodes()
    qemu = find_qemu(world, "db1")
    with held(world, MOVE, "blockJobAbort") as move:
        qemu.disks["vda"].mirror.cancel()
    assert "cannot switch to its copy, and stays on its old disk" in move.done.err
    assert_on_old_disk(world)


def test_a_guest_that_has_stopped_after_its_copy_stays_on_its_disk():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    with held_at_call(world, MOVE, disk_move, "_plan_switch") as move:
        move.unrefused("n3", "guest stop db1")
    assert "was stopped or migrated during the copy" in move.done.err
    assert find_disks(world, "db1")["vda"].path == DISK_OF_DB1


def test_a_guest_is_not_resumed_while_libvirt_neither_switches_to_its_copy_nor_ends_it(monkeypatch):
    world = clusters.three_nodes()
    qemu = find_qemu(world, "db1")
    with monkeypatch.context() as patch:
        for name in ("pivot", "cancel_copy"):
            patch.setattr(DiskChanges, name, lambda *_arguments: None)
        assert "does not end the copy of vda" in world.kvmha("n1", MOVE, rc=1).err
        assert not qemu.is_executing
    run(world, MOVE)
    assert find_qemu(world, "db1") is qemu


def test_a_guest_is_not_resumed_on_its_copy_without_a_majority(monkeypatch):
    def wait_in_minority(host, name, _timeout, wait=disk_switch._wait_for_majority):
        with mock.patch.object(crm_mon.ClusterStatus, "has_majority", False):
            wait(host, name, 1.0)

    world = clusters.three_nodes()
    qemu = find_qemu(world, "db1")
    with monkeypatch.context() as patch:
        patch.setattr(disk_switch, "_wait_for_majority", wait_in_minority)
        assert "stays paused until this node has quorum" in world.kvmha("n1", MOVE, rc=1).err
        assert not qemu.is_executing
    run(world, MOVE)
    assert find_qemu(world, "db1") is qemu


def test_an_old_disk_that_the_guest_still_has_open_is_not_given_up(monkeypatch):
    world = pool_disks()
    line = "disk move db1 vdb two"
    with monkeypatch.context() as patch:
        patch.setattr(mirror, "end", lambda _guest: "")
        assert "db1: still has " in world.kvmha("n1", line, rc=1).err
    assert not any(disk.unused_since for disk in read_records(world))
    run(world, line)


def test_a_command_does_not_change_the_record_of_a_later_disk_of_that_name():
    world = pool_disks()
    (old,) = read_records(world)
    later = old.replace(id="0123456789ab")
    with held(world, "disk grow db1 vdb 32M", "blockResize") as grow:
        edit_cib(world, lambda root: disk_records.write(root, later))
    assert f"no longer has the disk {old.name}" in grow.done.err
    assert list(read_records(world)) == [later]
