"""A restore in place keeps the present state: a failure takes it back, and so does one command after a success."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.policy.backups.disk_snapshots import UNDO_KEPT_S
from kvmha.store import blocks
from kvmha.tools.domain.genid import read_genid
from tests.sim import clusters, faults, invariants
from tests.sim.guest_stories import edit_cib
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.pair import fill_pool, snapshots
from tests.sim.tools import timers
from tests.sim.verbs import backups, devices, pair
from tests.sim.verbs.backups import EARLY, LATE, has_mark, read_disks, run

BACKUP = "backup restore db1 --confirm db1"
SNAPSHOT = "snapshot restore db1 --confirm db1"
ON_DRBD = "backup restore web1 --confirm web1"

SECOND_DISK = {BACKUP: ("NBD: write .*vdb",), SNAPSHOT: (" snapshot -a", " snapshot -a")}
"""The steps up to the first write to vdb, when vda is overwritten already."""


def allowed(world, guest="db1"):
    world.guests.allow(guest, END, STOP, REWIND, DROP)
    return world


def list_kinds(world, guest="db1"):
    return [row["kind"] for row in json.loads(world.kvmha("n2", f"snapshot list {guest} --json", rc=0).out)]


def fail_once(world, *steps):
    waiting = list(steps)

    def on_step(_process, name):
        if waiting and re.search(waiting[0], name):
            del waiting[0]
            return not waiting
        return False

    world.on_step = on_step


def undo(world, output, guest="db1"):
    (line,) = re.findall(r"kept until .* \(kvmha (.*) undoes it\)", output)
    return run(world, f"{line} --confirm {guest}")


def run_timer(world):
    timers.start_all(world)
    timers.leave_out(world, "kvmha-backup.timer")
    world.changed()
    world.sleep(180)


def wait_for_timer(world):
    run_timer(world)
    world.settle()


@pytest.mark.parametrize("line", [BACKUP, SNAPSHOT])
def test_a_failed_restore_is_taken_back_at_once(line):
    world = allowed(backups.stopped_with_backup())
    fail_once(world, *SECOND_DISK[line])
    assert "db1: not restored, and its data are as they were" in world.kvmha("n1", line, rc=1).err
    assert (has_mark(read_disks(world, "db1"), LATE), invariants.find_leftovers(world)) == (True, [])


@pytest.mark.parametrize("line", [BACKUP, SNAPSHOT])
def test_the_timer_takes_a_killed_restore_back(line):
    world = allowed(backups.stopped_with_backup())
    with held(world, line, *SECOND_DISK[line]) as restore:
        run_timer(world)
        assert not has_mark(read_disks(world, "db1"), LATE), "taken back while its command lives"
        restore.command.end()
    wait_for_timer(world)
    assert (has_mark(read_disks(world, "db1"), LATE), invariants.find_leftovers(world)) == (True, [])


def test_a_guest_whose_restore_is_killed_before_any_write_runs_again():
    world = allowed(backups.with_backup())
    with held(world, SNAPSHOT, " snapshot -c", node="n2") as restore:
        restore.command.end()
    wait_for_timer(world)
    assert (has_mark(read_disks(world, "db1"), LATE), "db1" in invariants.find_places(world)) == (True, True)


def test_after_a_power_cut_the_other_node_of_a_pair_takes_the_restore_back():
    world = allowed(backups.stopped_pair(), "web1")
    with held(world, ON_DRBD, "NBD: write /dev/drbd101"):
        faults.inject(world, faults.POWER, world.nodes["n1"])
        world.nodes["n1"].is_broken = True
    wait_for_timer(world)
    assert invariants.find_leftovers(world) == [name for name in invariants.find_leftovers(world) if "drbd" in name]
    run(world, "guest start web1", node="n2")
    (web1,) = invariants.find_qemus(world)
    assert has_mark(web1.read_disks(), LATE)


def test_a_repeated_restore_keeps_the_state_before_the_first():
    world = allowed(backups.stopped_with_backup())
    with held(world, BACKUP, *SECOND_DISK[BACKUP]) as restore:
        restore.command.end()
    output = world.kvmha("n1", BACKUP, rc=0).out
    assert (has_mark(read_disks(world, "db1"), EARLY), list_kinds(world)) == (True, ["manual", "undo"])
    assert has_mark(read_disks(undo(world, output), "db1"), LATE)


def test_a_person_gives_an_interrupted_restore_up():
    world = allowed(backups.stopped_with_backup())
    assert "has no unfinished restore" in world.kvmha("n1", "snapshot restore db1 --abort", rc=2).err
    with held(world, BACKUP, *SECOND_DISK[BACKUP]) as restore:
        restore.command.end()
    world.kvmha("n2", "snapshot restore db1 --abort --dry-run", rc=0)
    assert invariants.find_leftovers(world) == ["db1 is kept stopped"]
    assert has_mark(read_disks(run(world, "snapshot restore db1 --abort", node="n2"), "db1"), LATE)


@pytest.mark.parametrize("line", [BACKUP, SNAPSHOT])
def test_nothing_is_written_unasked_if_the_snapshot_fails(line):
    world = allowed(backups.stopped_with_backup())
    world.on_step = lambda _process, name: " snapshot -c" in name
    assert "its present state cannot be kept" in world.kvmha("n1", line, rc=1).err
    assert (has_mark(read_disks(world, "db1"), LATE), invariants.find_leftovers(world)) == (True, [])
    assert has_mark(read_disks(run(world, f"{line} --override"), "db1"), EARLY)


@pytest.mark.parametrize("make_world", [backups.stopped_with_backup, backups.stopped_pair], ids=["raw", "full pool"])
def test_without_a_snapshot_all_of_the_backup_is_read_before_the_first_write(make_world):
    world = allowed(make_world(), "web1")
    if make_world is backups.stopped_pair:
        fill_pool(world, "n1", 89.99)
    steps = []
    world.on_step = lambda _process, name: steps.append(name)
    assert "verifies the backup first" in world.kvmha("n1", ON_DRBD, rc=0).out
    first_write = next(number for number, name in enumerate(steps) if name.startswith("NBD: write"))
    # Two read the files beside the disks, and one each disk.
    assert len([name for name in steps[:first_write] if re.search(r"restic.* restore .*", name)]) >= 4
    assert "undo" not in list_kinds(world, "web1")


def test_the_kept_state_leaves_the_images_after_its_time_also_under_a_new_name():
    world = allowed(clusters.three_nodes())
    run(world, "snapshot create db1", SNAPSHOT, "guest stop db1", "guest rename db1 db2")
    world.skip_time(UNDO_KEPT_S - 7200)
    wait_for_timer(world)
    assert list_kinds(world, "db2") == ["manual", "undo"]
    world.skip_time(7200)
    wait_for_timer(world)
    (partition,) = invariants.find_partitions(world)
    assert (list_kinds(world, "db2"), blocks.UNDO_SNAPSHOTS.place in partition.cib.text) == (["manual"], False)


def test_on_drbd_the_undo_works_and_the_kept_state_leaves_both_pools():
    world = allowed(pair.with_snapshot(), "web1")
    output = world.kvmha("n1", "snapshot restore web1 --confirm web1", rc=0).out
    world.settle()
    assert pair.is_restored(world)
    assert not pair.is_restored(undo(world, output, "web1"))
    world.skip_time(UNDO_KEPT_S + 60)
    wait_for_timer(world)
    assert [len(snapshots(world, node, "vg0")) for node in ("n1", "n2")] == [1, 1]


def test_the_undo_brings_back_the_definition_and_a_disk_that_the_restore_has_detached():
    world = allowed(devices.changed_since_snapshot())
    output = world.kvmha("n2", "snapshot restore db1 before --with-definition --confirm db1", rc=0).out
    world.settle()
    assert devices.is_as_before(world)
    undo(world, output)
    assert devices.is_defined_with("db1", 512)(world)
    assert list(devices.find_qemu(world, "db1").disks) == ["vda", "vdb"]


def test_each_restore_renews_the_generation_id():
    world = allowed(backups.without_backup())

    def read():
        return world.kvmha("n1", "guest show db1 --xml", rc=0).out

    first = "11111111-2222-4333-8444-555555555555"
    world.nodes["n1"].files.put("/root/g.xml", read().replace("</uuid>", f"</uuid><genid>{first}</genid>", 1))
    run(world, "guest edit db1 /root/g.xml", "guest stop db1", "snapshot create db1", "backup run db1")
    seen = {first}
    for line in (SNAPSHOT, SNAPSHOT, f"{SNAPSHOT} --with-definition", BACKUP):
        assert "its definition has changed" not in world.kvmha("n1", line, rc=0).out
        seen.add(read_genid(read()))
    assert len(seen - {""}) == 5
    last = read_genid(read())
    run(world, "guest set db1 memory=512", BACKUP, "guest undo db1")
    assert devices.is_defined_with("db1", 1024)(world)
    assert read_genid(read()) not in ("", last), "guest undo has brought an old one back"


def test_a_guest_of_a_file_starts_with_a_new_generation_id_and_the_file_stays():
    world = allowed(backups.without_backup())
    first = "11111111-2222-4333-8444-555555555555"
    xml = world.kvmha("n1", "guest show db1 --xml", rc=0).out.replace("</uuid>", f"</uuid><genid>{first}</genid>", 1)
    path = f"{clusters.SHARED}/db1.xml"
    world.nodes["n1"].files.put(path, xml)

    def use_file(root):
        (param,) = root.iterfind(".//primitive[@id='db1']//nvpair[@name='definition']")
        param.attrib.update({"name": "config", "value": path})
        param.getparent().remove(param.getparent().find("nvpair[@name='domain']"))

    run(world, "guest stop db1")
    edit_cib(world, use_file)
    run(world, "backup run db1")
    seen = []
    for lines in ((), (BACKUP,), (), (BACKUP,)):
        run(world, *lines, "guest start db1")
        seen.append(devices.find_qemu(world, "db1").definition.findtext("genid"))
        run(world, "guest stop db1")
    assert first == seen[0] != seen[1] == seen[2] != seen[3] != first
    assert world.nodes["n1"].files.read(path).decode() == xml


def test_a_new_guest_gets_a_generation_id():
    world = pair.pair()
    run(world, f"guest create db1 memory=512M vcpu=1 disk=8M network=none image={pair.IMAGE}")
    assert read_genid(world.kvmha("n1", "guest show db1 --xml", rc=0).out)
