"""What restores refuse, so that they overwrite nothing that is needed, and write nothing that is wrong."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store import stored_pieces
from kvmha.actions.backup_store.catalog import NOT_WHOLE, UNCONFIRMED
from kvmha.features.restore import restore_folder
from kvmha.store import blocks
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, invariants
from tests.sim.guest_stories import edit_cib, virsh
from tests.sim.guests import DROP, REWIND, STOP
from tests.sim.moments import held, held_at_call
from tests.sim.refusals import (
    assert_refused,
    assert_run_refused,
    change_backup,
    edit_definition,
    edit_stored,
    kill_before,
    open_by_hand,
    replace_by_namesake,
)
from tests.sim.tools import images
from tests.sim.verbs.backups import (
    EARLY,
    LATE,
    REPOSITORY,
    has_mark,
    read_backups,
    read_disks,
    removed_with_backup,
    run,
    stopped_with_backup,
    with_backup,
)
from tests.sim.verbs.disks import (
    MIB,
)

ADD = "backup restore web1 --add pool=one --confirm web1"


def test_a_repeated_restore_does_not_take_another_guest_of_that_name_for_its_own():
    world = removed_with_backup()
    world.guests.allow("web1", REWIND)
    run(world, ADD)
    replace_by_namesake(world, "web1")
    assert_refused(world, ADD, "the cluster has another guest of that name")


IN_PLACE = "backup restore web1 --confirm web1"

RAW_DISK = f"{clusters.SHARED}/web1-vdb.raw"


def test_a_guest_that_the_cluster_has_is_not_said_to_be_restored():
    assert_refused(with_backup(), ADD, "the cluster has it already")


def test_a_restore_of_all_does_not_take_a_guest_that_was_added_by_hand_for_restored():
    world = run(removed_with_backup(), "guest add /root/web1.xml")
    edit_cib(world, lambda root: own_properties.write(root, blocks.BACKUPS, {}))
    assert_refused(world, "backup restore --all pool=one --dry-run", "it was not restored from this backup", rc=1)


def test_the_disks_of_a_running_guest_are_not_overwritten():
    assert_refused(with_backup(), IN_PLACE, "has to be stopped")


def test_the_disks_of_a_guest_that_was_started_by_hand_on_another_node_are_not_overwritten():
    world = stopped_with_backup()
    virsh(world, "n1", "create", "/root/web1.xml")
    assert_refused(world, IN_PLACE, "runs on n1, but the cluster does not know that", node="n3")


def test_a_disk_that_a_program_on_another_node_has_open_is_not_overwritten():
    world = stopped_with_backup()
    open_by_hand(world, "n3", RAW_DISK, "raw")
    # A dry run opens no image for writing, as QEMU would rewrite its bitmaps.
    assert_run_refused(world, IN_PLACE, f"cannot write {RAW_DISK} on this node")


def test_the_disks_of_a_later_guest_of_that_name_are_not_overwritten():
    world = stopped_with_backup()
    (backup,) = read_backups(world, "web1")
    replace_by_namesake(world, "web1")
    world.guests.allow("web1", STOP)
    run(world, "guest stop web1")
    assert_refused(world, f"{IN_PLACE} --id {backup}", "is of another guest of that name")


def test_a_shared_disk_is_not_overwritten_unasked():
    world = stopped_with_backup()
    edit_definition(world, "web1", "<target dev='vdb'", "<shareable/><target dev='vdb'")
    assert_refused(world, IN_PLACE, "other guests may write to vdb too")


def test_no_disk_is_overwritten_if_one_is_too_small():
    world = stopped_with_backup()
    images.Image(world.nodes["n1"], RAW_DISK, "raw").resize(12 * MIB)
    assert_refused(world, IN_PLACE, "is too small")


def test_no_disk_is_overwritten_if_one_is_missing():
    world = stopped_with_backup()
    world.guests.allow("web1", DROP)
    run(world, "disk remove web1 vdb")
    assert_refused(world, IN_PLACE, "no such disk: vdb in the definition of web1")


def test_disks_that_have_changed_since_the_checks_are_not_overwritten():
    world = stopped_with_backup()
    with held(world, IN_PLACE, "restic.* ls ") as restore:
        images.Image(world.nodes["n1"], RAW_DISK, "raw").resize(32 * MIB)
    assert "its disks have changed in the meantime" in restore.done.err
    assert has_mark(read_disks(world, "web1"), LATE)


def test_no_disk_is_overwritten_from_a_backup_that_lacks_a_piece():
    world = stopped_with_backup()
    (backup,) = read_backups(world, "web1")
    change_backup(world, "n1", REPOSITORY, backup, dict.pop)
    assert_refused(world, IN_PLACE, NOT_WHOLE)


def test_no_disk_is_overwritten_without_room_for_the_pieces():
    world = stopped_with_backup()
    world.nodes["n1"].files.get(stored_pieces.ON_DISK).volume.free = MIB
    assert_refused(world, IN_PLACE, "a restore needs")


def test_a_restore_to_files_does_not_fill_the_storage_of_guests():
    world = with_backup()
    world.nodes["n1"].files.get(clusters.SHARED).volume.free = 10 * MIB
    assert_refused(world, f"backup restore web1 --as {clusters.SHARED}/files", "only 10 MiB are free", rc=1)


def test_a_restore_to_files_leaves_a_folder_alone_that_was_made_meanwhile():
    world = with_backup()
    files = world.nodes["n1"].files
    with held_at_call(world, "backup restore web1 --as /root/files", restore_folder, "_write_folder") as restore:
        files.put("/root/files/vda.img", "mine")
    assert "exists already" in restore.done.err
    assert files.read("/root/files/vda.img") == b"mine"


@pytest.mark.parametrize("option", ["", "--stopped"], ids=["started", "stopped"])
def test_a_guest_that_runs_outside_of_the_cluster_on_another_node_is_not_added_from_its_backup(option):
    world = removed_with_backup()
    virsh(world, "n1", "create", "/root/web1.xml")
    assert_refused(world, f"{ADD} {option}", "runs on n1, but the cluster does not know that", node="n3")


def test_a_half_written_disk_is_not_forgotten_by_the_restore_of_another():
    world = stopped_with_backup()
    kill_before(world, IN_PLACE, "NBD: write", "NBD: write")
    assert_refused(world, f"{IN_PLACE} --disk vdb", "vda may be half written by an earlier restore")
    world.guests.allow("web1", REWIND)
    assert has_mark(read_disks(run(world, IN_PLACE), "web1"), EARLY)


def test_no_disk_is_overwritten_unless_the_cluster_keeps_its_guest_stopped():
    world = stopped_with_backup()
    world.on_step = lambda _process, step: "cibadmin --patch" in step
    assert_run_refused(world, IN_PLACE, "cannot tell the cluster to keep it stopped")
    world.on_step = None


def test_a_restore_to_files_does_not_write_into_a_folder_that_is_there():
    assert_refused(with_backup(), f"backup restore web1 --as {clusters.SHARED}", "exists already")


def test_no_disk_is_overwritten_if_the_format_below_one_would_be_guessed():
    world = stopped_with_backup()
    node = world.nodes["n1"]
    base = f"{clusters.SHARED}/base.raw"
    images.create(node, base, "raw", 16 * MIB)
    world.watchers.remove(invariants.check_disks)
    node.files.get(f"{clusters.SHARED}/web1-vda.qcow2").content.backing = base
    assert_refused(world, IN_PLACE, "is not recorded in the image")


def test_no_disk_is_overwritten_from_a_backup_that_was_never_confirmed():
    world = stopped_with_backup()
    repository = world.nodes["n1"].files.get(f"{REPOSITORY}/config")
    before = set(repository.snapshots)
    kill_before(world, "backup run web1", "restic: save snapshot", "restic: save snapshot")
    (unconfirmed,) = repository.snapshots.keys() - before
    assert_refused(world, f"{IN_PLACE} --id {unconfirmed[:8]}", UNCONFIRMED)


def test_no_disk_is_overwritten_if_one_is_missing_on_the_storage():
    world = stopped_with_backup()
    world.watchers.remove(invariants.check_disks)
    files = world.nodes["n1"].files
    files.rename(RAW_DISK, f"{RAW_DISK}.away")
    assert_refused(world, IN_PLACE, f"cannot write {RAW_DISK} on this node: No such file")
    files.rename(f"{RAW_DISK}.away", RAW_DISK)


def test_no_disk_is_overwritten_if_one_has_another_format_than_its_definition_says():
    world = stopped_with_backup()
    world.watchers.remove(invariants.check_disks)
    edit_stored(world, "web1", "type='raw'", "type='qcow2'")
    assert_refused(world, IN_PLACE, f"cannot write {RAW_DISK} on this node")
