"""Each write ends up in a backup: the timer makes one after each stop, and one of a guest that has none."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.pacemaker.cib import editor
from tests.sim import clusters, invariants, pair
from tests.sim.guests import END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.refusals import edit_stored
from tests.sim.verbs import backups
from tests.sim.verbs.backups import DAY_S, EARLY, is_backed_up, read_backups, read_disks, run

READING = "qemu-nbd"


def run_timers(world):
    for name in world.nodes:
        run(world, "backup run --due", node=name)
    return world


def read_state(world, guest="db1"):
    states = json.loads(world.kvmha("n1", "backup status --json").out)["guests"]
    return next(state for state in states if state["guest"] == guest)


def read_point(world):
    points = json.loads(world.kvmha("n1", "status --json").out)["points"]
    return next(point for point in points if point["name"] == "backup")


def has_all_writes(world, guest="db1"):
    return list(read_backups(world, guest).values())[-1] == read_disks(world, guest)


def set_role(world, role):
    """Do what pcs resource enable and disable do."""
    world.guests.allow("db1", STOP)

    def edit(root):
        editor.set_value(root, editor.require_element(root, "db1"), "meta_attributes", "target-role", role)

    pair.edit_cib(world, edit)


def forget_history(world):
    assert world.run("n1", "crm_resource", "--refresh", "--resource", "db1").rc == 0
    world.settle()


@clusters.stored
def stopped():
    """db1 has written after its backup, and is stopped."""
    world = backups.with_backup()
    world.guests.allow("db1", STOP)
    return run(world, "guest stop db1")


@clusters.stored
def saved():
    """Its stop is backed up."""
    return run_timers(stopped())


def test_a_guest_is_overdue_from_its_stop_until_its_last_writes_are_backed_up():
    world = stopped()
    point = read_point(world)
    assert (point["level"], point["said"]) == ("reduced", "db1: backup overdue since its stop")
    assert "overdue since its stop" in world.kvmha("n1", "backup status", rc=1).out
    assert not is_backed_up("db1")(world)
    run_timers(world)
    assert is_backed_up("db1")(world)
    assert read_point(world)["level"] == "well"
    assert "while it was stopped" in world.kvmha("n1", "backup status", rc=0).out


def test_status_says_what_to_do_about_a_disk_that_only_the_running_guest_opens():
    world = stopped()
    disk = "<disk type='network'><source protocol='ssh' name='a'><host name='nas'/></source><target dev='vdx'/></disk>"
    edit_stored(world, "db1", "</devices>", f"{disk}</devices>")
    world.settle()
    world.kvmha(read_state(world)["node"], "backup run --due")
    said = read_point(world)["said"]
    assert "vdx can be read only while the guest runs (start it, or add vdx to backup.without)" in said
    assert "kvmha opens no disk of the protocol ssh" in said


def test_an_unchanged_guest_is_read_again_only_after_a_month():
    world = saved()
    forget_history(world)
    world.skip_time(10 * DAY_S)
    assert read_state(world)["is_well"]
    before = set(read_backups(world, "db1"))
    assert set(read_backups(run_timers(world), "db1")) <= before
    world.skip_time(21 * DAY_S)
    assert read_state(world)["is_well"]
    assert len(set(read_backups(run_timers(world), "db1")) - before) == 1


def test_a_guest_that_has_never_run_gets_a_backup_unless_its_field_says_never():
    world = backups.with_backup()
    clusters.add_guest(world, "n1", "template", "qcow2", fields="--stopped")
    clusters.add_guest(world, "n1", "spare", "qcow2", fields="backup.every=never --stopped")
    assert read_point(world)["said"] == "template: no backup"
    run_timers(world)
    assert read_state(world, "template")["is_well"]
    assert world.kvmha("n1", "backup list spare").rc == 1


def test_a_start_between_two_runs_of_the_timer_counts_although_the_history_is_lost():
    world = run(saved(), "guest start db1")
    invariants.write_records(world, 3)
    world.guests.allow("db1", STOP)
    forget_history(run(world, "guest stop db1"))
    assert read_state(world)["is_overdue"]
    assert has_all_writes(run_timers(world))


def test_a_start_by_another_program_counts_too():
    world = saved()
    set_role(world, "Started")
    invariants.write_records(world, 3)
    set_role(world, "Stopped")
    assert read_state(world)["is_overdue"]
    # n1 makes no backup of db1, but takes note of the start.
    forget_history(run(world, "backup run --due"))
    assert not has_all_writes(world)
    assert has_all_writes(run_timers(world))


def test_a_shutdown_from_inside_is_backed_up():
    world = run(backups.with_backup(), "guest set db1 on_shutdown=stop")
    world.guests.allow("db1", STOP)
    next(each for each in invariants.find_qemus(world) if each.name == "db1").shut_down()
    for _ in range(3):
        world.changed()
        world.sleep(10)
    world.settle()
    assert read_state(world)["is_overdue"]
    assert is_backed_up("db1")(run_timers(world))


@pytest.mark.parametrize(
    "line",
    [
        "snapshot restore db1 --confirm db1",
        "backup restore db1 --confirm db1 --id {first}",
        "backup remove db1 {last} --confirm db1",
        "disk add db1 8M pool=one",
    ],
    ids=lambda line: " ".join(line.split()[:2]),
)
def test_a_change_of_a_stopped_guest_is_backed_up(line):
    world = saved()
    world.guests.allow("db1", END, REWIND)
    (first, last) = read_backups(world, "db1")
    run(world, line.format(first=first, last=last))
    assert read_state(world)["is_overdue"]
    assert read_state(run_timers(world))["is_well"]
    assert read_state(world)["last"]["id"] not in (first, last)


def test_the_newest_backup_does_not_say_for_long_that_a_running_guest_is_stopped():
    world = run(saved(), "guest start db1")
    assert read_state(world)["is_well"]
    assert not read_state(run_timers(world))["last"]["was_stopped"]


@pytest.mark.parametrize("make_world", [backups.stopped_pair, stopped], ids=["DRBD", "NFS"])
@pytest.mark.parametrize("verb", ["guest start {}", "backup restore {0} --confirm {0}"], ids=["start", "restore"])
def test_the_timer_gives_way_to_a_command_on_its_stopped_guest(make_world, verb):
    world = make_world()
    guest = "db1" if make_world is stopped else "web1"
    world.guests.allow(guest, REWIND)
    with held(world, "backup run --due", READING, node=read_state(world, guest)["node"]) as timer:
        command = world.start("n1", "kvmha", *verb.format(guest).split())
        world.sleep(10)
        assert command.is_alive
    done = world.finish(command)
    assert (done.rc, timer.done.rc) == (0, 0), done.err
    assert "backup interrupted for" in timer.done.err
    assert read_state(world, guest)["failure"] == ""
    assert "start" in verb or backups.has_mark(read_disks(world, guest), EARLY)


def test_the_stop_of_a_guest_on_drbd_is_backed_up_while_a_node_is_in_standby():
    world = run(backups.stopped_pair(), "drain n2")
    run(world, "backup run --due")
    assert is_backed_up("web1")(world)
    run(world, "undrain n2")
    assert read_state(world, "web1")["is_well"]
