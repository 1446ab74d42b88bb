"""What kvmha guest refuses, so that no guest is stopped unasked, and no clone has torn or wrong data."""

from __future__ import annotations

import pytest

from kvmha.actions.images import own_copies
from kvmha.features.guests import first_boot, pause, power
from kvmha.features.imports import imported_disks
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.pacemaker.cib import editor
from tests.sim import clusters
from tests.sim.guest_stories import FILE, edit_cib, read_stored, rewrite, virsh
from tests.sim.guests import DROP, END, STOP
from tests.sim.moments import held, held_at_call
from tests.sim.refusals import (
    assert_call_refused,
    assert_refused,
    edit_stored,
    kill_before,
    set_by_hand,
)
from tests.sim.tools import images
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.backups import (
    run,
    stopped_with_backup,
    with_backup,
)
from tests.sim.verbs.disks import (
    MIB,
    read_records,
    stopped_guest,
)
from tests.sim.verbs.guests import IMPORT, NEW, find_defined, find_qemu, paused_db1, to_import, with_files

CLONE = "guest clone web1 web2 pool=one --keep-identity"


@pytest.mark.parametrize(
    ("node", "fields"), [("n1", ""), ("n3", ""), ("n3", "nodes=n1,n2")], ids=["here", "elsewhere", "excluded"]
)
def test_a_guest_that_runs_is_not_added_as_stopped(node, fields):
    world = with_files()
    rewrite(world, "</name>", "</name>", node)
    virsh(world, node, "create", FILE)
    assert_refused(world, f"guest add {FILE} {fields} --stopped", f"--stopped: new1 runs on {node}")


def test_a_domain_does_not_become_a_second_guest():
    assert_refused(clusters.three_nodes(), "guest add /root/web1.xml name=web2", "has the domain web1 already")


@pytest.mark.parametrize(
    ("line", "node", "message"),
    [
        (f"guest add {FILE}", "n3", "libvirt on n3 has another domain of that name"),
        ("guest clone web1 new1 pool=one --keep-identity", "n1", "libvirt on n1 has a domain of that name"),
    ],
)
def test_a_new_guest_does_not_take_the_name_of_a_domain_outside_of_the_cluster(line, node, message):
    world = with_files()
    xml = clusters.DOMAIN.format(name="new1", uuid="00000000-0000-4000-8000-0000000000cc", disks="")
    world.nodes[node].files.put("/root/other.xml", xml)
    virsh(world, node, "define", "/root/other.xml")
    virsh(world, node, "start", "new1")
    assert_refused(world, line, message)


def test_a_guest_in_maintenance_is_not_removed():
    world = clusters.three_nodes()
    set_by_hand(world, "db1", "is-managed", "false")
    assert_refused(world, "guest remove db1", "not removed: it is on n2, and is not managed")


def test_a_guest_whose_memory_would_be_saved_is_not_stopped_for_a_restart():
    world = run(clusters.three_nodes(), f"guest set db1 options.snapshot={clusters.SHARED} --override")
    assert_refused(world, "guest restart db1", "its memory is saved at each stop")


def test_a_guest_does_not_lose_its_saved_memory_by_a_new_name():
    world = run(stopped_guest(), f"guest set web1 options.snapshot={clusters.SHARED} --override")
    world.nodes["n1"].files.put(f"{clusters.SHARED}/web1.state", "memory")
    assert_refused(world, "guest rename web1 www", "has saved memory")


def test_a_new_name_does_not_replace_the_definition_of_another_guest():
    world = run(with_files(), f"guest add {FILE} name=other --stopped")
    world.guests.allow("web1", STOP)
    run(world, "guest stop web1")
    assert_refused(world, "guest rename web1 new1", "the cluster has a domain new1 already")


def test_a_guest_does_not_get_the_backups_of_an_earlier_one_by_a_new_name():
    world = run(stopped_with_backup(), "guest remove db1")
    assert_refused(world, "guest rename web1 db1", "an earlier guest has backups under that name")


def test_a_guest_does_not_get_its_own_disk_as_a_medium():
    assert_refused(clusters.three_nodes(), f"guest cdrom web1 {clusters.SHARED}/web1-vdb.raw", "is one of its disks")


def test_a_guest_that_a_reset_would_switch_off_does_not_boot_once():
    world = clusters.three_nodes()
    edit_stored(world, "web1", "<devices>", "<on_reboot>destroy</on_reboot><devices>")
    assert_refused(world, "guest cdrom web1 /root/rescue.iso --boot-once", "turns a reset into a power-off")


def test_a_guest_is_not_resumed_between_its_old_and_its_new_disk():
    world = clusters.three_nodes()
    with held(world, "disk move db1 vda one", "blockJobAbort") as move:
        move.command.end()
        assert "is paused for the move of a disk" in world.kvmha("n1", "guest resume db1", rc=2).err
        assert not find_qemu(world, "db1")
    run(world, "disk move db1 vda one")


def test_a_new_guest_does_not_overwrite_its_own_image():
    world = clusters.three_nodes()
    path = f"{clusters.SHARED}/debian.qcow2"
    images.create(world.nodes["n1"], path, "qcow2", 16 * MIB)
    line = f"guest create new1 {NEW} image={path} disk={path} --overwrite"
    assert_refused(world, line, "is the image itself")


def test_a_guest_that_was_started_by_hand_is_not_cloned_as_if_it_were_stopped():
    world = stopped_guest()
    virsh(world, "n1", "create", "/root/web1.xml")
    assert_refused(world, CLONE, "runs on n1, but the cluster says otherwise")


def test_a_guest_that_runs_with_other_disks_than_it_is_defined_with_is_not_cloned():
    world = clusters.three_nodes()
    world.guests.allow("web1", DROP)
    edit_stored(world, "web1", "dev='vdb'", "dev='vdc'")
    assert_refused(world, CLONE, "runs with other disks than its definition has")


def test_a_clone_does_not_fill_the_folder_that_the_writes_of_its_origin_need():
    world = clusters.three_nodes()
    world.nodes["n1"].files.get("/var/lib/libvirt").volume.free = 10 * MIB
    assert_refused(world, CLONE, "too little to copy it while it runs")


def test_a_clone_whose_job_has_ended_during_its_last_read_is_not_added():
    world = clusters.three_nodes()
    with held(world, CLONE, "qemu-img convert", "qemu-img convert", "libvirt on n1") as clone:
        find_qemu(world, "web1").job.abort()
    assert "has moved or stopped while its disks were copied" in clone.done.err
    assert not find_defined(world, "web2")


def test_a_copy_for_a_trial_does_not_fill_the_disk_of_its_host():
    world = with_backup()
    world.nodes["n1"].files.get("/var/tmp").volume.free = 100 * MIB
    assert_refused(world, "guest try web1", "not enough capacity: 100 MiB are free")


def test_a_guest_with_snapshots_is_not_imported_without_them_unasked():
    world = to_import()
    files = world.nodes["n1"].files
    path = "/root/backup/qemu-server.conf"
    files.put(path, files.read(path) + b"\n[before]\nmemory: 256\n")
    assert_refused(world, IMPORT, "has snapshots: before")


def test_a_guest_with_a_shared_disk_is_not_cloned():
    world = stopped_guest()
    edit_stored(world, "web1", "<target dev='vdb'", "<shareable/><target dev='vdb'")
    assert_refused(world, CLONE, "vdb: cannot be cloned: other guests share it")


def set_role(world, name, role):
    edit_cib(
        world,
        lambda root: editor.set_value(root, editor.find_element(root, name), "meta_attributes", "target-role", role),
    )


def test_a_guest_that_is_stopping_is_not_cloned():
    world = clusters.three_nodes()
    world.guests.allow("web1", STOP, END)
    world.part(Habits).ignore_power_button.add("web1")
    set_role(world, "web1", "Stopped")
    world.sleep(5)
    assert "is starting, stopping or migrating" in world.kvmha("n1", CLONE, rc=2).err
    assert not read_records(world)
    world.settle()


def test_a_guest_whose_stop_is_taken_back_is_not_said_to_be_stopped():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP, END)
    with held_at_call(world, "guest stop db1", power.LiveCluster, "wait_for_rest") as stop:
        set_role(world, "db1", "Started")
        world.sleep(30)
    assert stop.done.rc == 1
    assert "the cluster has not stopped it" in stop.done.err
    assert find_qemu(world, "db1")


def test_a_first_boot_does_not_take_the_memory_of_running_guests(monkeypatch):
    world = clusters.three_nodes()
    monkeypatch.setattr(first_boot.capacity, "available_kib", lambda: 100 * 1024)
    assert_call_refused(world, lambda host: first_boot.refuse_no_memory(host, "new1", 101), "its first boot needs 101")


def test_a_repeated_clone_does_not_overwrite_a_disk_that_another_guest_has_got():
    world = stopped_guest()
    kill_before(world, CLONE, "qemu-img convert")
    left = min(disk.source for disk in read_records(world))
    disk = clusters.DISK.format(image_format="qcow2", path=left, target="vdb")
    edit_stored(world, "db1", "</devices>", f"{disk}</devices>")
    assert_refused(world, CLONE, "is a disk of db1 now")


def test_an_import_stops_before_it_fills_the_pool_of_other_guests(monkeypatch):
    world = to_import()
    guests = read_stored(world)
    monkeypatch.setattr(imported_disks, "FIRST_RECORD_S", 0.0)
    with held(world, IMPORT, "qemu-img convert") as imported:
        volume = world.nodes["n1"].files.get(clusters.SHARED).volume
        volume.free = volume.size // 50
    assert "98 % full, so the copy has stopped" in imported.done.err
    assert read_stored(world) == guests


def test_an_image_of_unknown_size_does_not_fill_the_disk_of_its_host():
    world = clusters.three_nodes()
    files = world.nodes["n1"].files
    files.make_folders(IMAGE_FILES.path)
    files.get(IMAGE_FILES.path).volume.free = 10 * MIB
    assert_call_refused(world, lambda host: own_copies.write_draft(host, "debian", [b"data"], print), "the image needs")
    assert not any(entry.size for _path, entry in files.walk(IMAGE_FILES.path))


def test_a_guest_that_libvirt_has_paused_for_a_migration_is_not_resumed(monkeypatch):
    def find_handed_over(*arguments, find=pause._ActiveGuest):
        guest = find(*arguments)
        guest.seen = guest.seen.replace(reason="migration")
        return guest

    world = paused_db1()
    monkeypatch.setattr(pause, "_ActiveGuest", find_handed_over)
    assert_refused(world, "guest resume db1", "db1: cannot be resumed")
    monkeypatch.undo()
    run(world, "guest resume db1")


def test_a_guest_whose_stop_takes_too_long_is_not_said_to_be_stopped(monkeypatch):
    def wait_briefly(guest, wait=power.GuestPower._wait_while_stopping):
        guest._timeout_s = 2.0
        wait(guest)

    world = clusters.three_nodes()
    world.guests.allow("db1", STOP, END)
    world.part(Habits).ignore_power_button.add("db1")
    monkeypatch.setattr(power.GuestPower, "_wait_while_stopping", wait_briefly)
    set_role(world, "db1", "Stopped")
    assert "the cluster has not stopped it" in world.kvmha("n1", "guest stop db1", rc=1).err
    assert find_qemu(world, "db1")
    world.settle()
