"""Two endings in a row: a command that breaks, and then a loss; an earlier point, and then a fire."""

from __future__ import annotations

import json

import pytest

from kvmha.features.site.this_site import open_standby
from kvmha.policy.sites.site import TAKING
from tests.sim import clusters, invariants, sites
from tests.sim.faults import KILL
from tests.sim.guests import END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.test_sites_base import STRAY, STRAY_AT, check_mended, find_replica, go_back, started_by_hand
from tests.sim.test_sites_endings import NAS_B, attacked
from tests.sim.test_sites_faults import run_until
from tests.sim.test_sites_twice import (
    RECLAIM,
    away,
    backed_up_there,
    break_at_resume,
    list_alerts,
    read_disks,
    read_levels,
    reclaim,
    write,
)
from tests.sim.verbs.disks import DAY_S
from tests.sim.verbs.sites import (
    BACK,
    GUEST,
    LOST,
    SWITCH,
    list_aside,
    list_defined,
    removed_at_home,
    replicated,
    switched,
    without_home,
)

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

RARE = pytest.mark.slow(rare="further orders of the same endings")

UNFINISHED = "site-switch-unfinished"

# ------------------------------------------------------------- a command that breaks


def test_a_guest_whose_switch_was_killed_after_its_start_is_reported_if_it_runs_twice():
    world = replicated()
    world.guests.allow(GUEST, END, REWIND)
    run_until(world, SWITCH, lambda: STANDBY in list_defined(world), KILL)

    def leave_as_format_3(process):
        open_standby(process.node.host, print).update(GUEST, state=TAKING, stage="")

    world.finish(world.nodes["b1"].spawn(("kvmha", "site", "switch"), play=leave_as_format_3))
    assert (sites.read_replicas(world)[GUEST].state, sites.find_sites(world, GUEST)) == (TAKING, [STANDBY])
    world.watchers = []
    world.cut_line()
    expect(world, "n1", RECLAIM)
    world.cut_line(False)
    assert "active at both sites" in world.kvmha("n1", "site watch", rc=1).err
    assert read_levels(world, "b1") == {"bad"}
    expect(world, "b1", SWITCH)
    assert sites.find_sites(world, GUEST) == [STANDBY]


def test_a_guest_that_a_switch_after_a_loss_has_not_started_is_not_well():
    world = without_home()
    run_until(world, LOST, lambda: sites.read_replicas(world)[GUEST].is_after_loss, KILL)
    assert sites.find_sites(world, GUEST) == []
    assert "kvmha site switch web1 --lost continues" in world.kvmha("b1", "site status", rc=1).out
    world.skip_time(3600)
    world.kvmha("b1", "site pull --due")
    assert ["site switch web1 --lost" in text for text in list_alerts(world, STANDBY, UNFINISHED)] == [True]


@pytest.mark.parametrize("line", [SWITCH, LOST])
def test_a_replica_that_is_written_to_after_a_broken_switch_is_mended_before_its_start(line):
    world = without_home()
    run_until(world, LOST, lambda: sites.read_replicas(world)[GUEST].is_after_loss, KILL)
    world.watchers.remove(sites.check_replicas)
    sites.write_stray(world, "b1", find_replica(world))
    world.guests.allow(GUEST, REWIND)
    expect(world, "b1", line)
    check_mended(world)


@pytest.mark.parametrize(("build", "line"), [(replicated, SWITCH), (without_home, LOST)])
def test_what_a_guest_has_written_after_a_broken_switch_is_no_damage_once_it_is_removed(build, line):
    world = build()
    run_until(world, line, lambda: STANDBY in list_defined(world), KILL)
    world.watchers.remove(sites.check_replicas)
    world.guests.allow(GUEST, STOP, END)
    write(world, STANDBY)
    for removal in ("guest stop web1", "guest remove web1 --confirm web1"):
        expect(world, "b1", removal)
    assert "repaired" not in expect(world, "b1", line).out
    assert sites.find_sites(world, GUEST) == [STANDBY]


def test_people_hear_of_a_way_back_whose_last_answer_was_lost():
    world = away()
    with held(world, BACK, '"question":"resume"', "cibadmin --patch", node="b1"):
        world.cut_line()
    world.cut_line(False)
    assert (sites.read_replicas(world)[GUEST].stage, sites.find_sites(world, GUEST)) == ("released", [HOME])
    world.skip_time(3 * DAY_S)
    expect(world, "n1", "backup run web1")
    for _ in range(2):
        world.kvmha("b1", "site pull --due")
    assert "overdue: 4 days old" in world.kvmha("b1", "site status", rc=1).out
    assert ["kvmha site back web1" in text for text in list_alerts(world, STANDBY, UNFINISHED)] == [True]


@RARE
def test_a_guest_with_a_new_disk_is_started_again_after_a_way_back_that_broke_at_its_end():
    world = away()
    for node in ("b1", "n1"):
        expect(world, node, "disk add web1 16M")
    break_at_resume(world)
    expect(world, "b1", LOST)
    assert sites.find_sites(world, GUEST) == [STANDBY]
    written = write(world, STANDBY)
    world.cut_line(False)
    for line in (BACK, "site pull"):
        expect(world, "b1", line)
    assert read_disks(world, HOME) == written


@RARE
def test_a_guest_that_was_removed_at_the_standby_does_not_run_there():
    world = away()
    expect(world, "b1", "guest remove web1 --confirm web1")
    assert "kvmha site switch web1 adds it again" in world.kvmha("b1", "site status", rc=1).out
    for line in (SWITCH, "site status"):
        expect(world, "b1", line)


# ---------------------------------------------------------------- and then a loss


@RARE
def test_a_rebuilt_home_starts_its_guest_when_the_standby_is_lost_in_turn():
    world = without_home()
    world.watchers = []
    world.guests.allow(GUEST, END, REWIND)
    expect(world, "b1", LOST)
    sites.rebuild(world, HOME)
    expect(world, "n1", f"backup restore --all --confirm demo {NAS_B}")
    sites.watch(world)
    written = write(world, STANDBY)
    for node, line in (("b1", "backup run web1"), ("n1", "site pull")):
        expect(world, node, line)
    sites.lose(world, STANDBY)
    reclaim(world)
    assert read_disks(world, HOME) == written


@RARE
def test_an_earlier_point_is_from_before_a_rename_and_a_larger_disk():
    world = attacked()
    world.guests.allow(GUEST, STOP)
    for line in ("disk grow web1 vda 32M", "guest stop web1", "guest rename web1 shop", "guest start shop"):
        expect(world, "n1", line)
    world.watchers = []
    world.guests.allow("shop", END, REWIND)
    for node, line in (
        ("n1", "backup run shop"),
        ("b1", "site pull"),
        ("b1", f"site switch shop --at {world.good_at}"),
    ):
        expect(world, node, line)
    assert read_disks(world, STANDBY) == world.good[1]
    written = write(world, STANDBY)
    for node, line in (("b1", "site back shop"), ("n1", "backup run shop"), ("b1", "site pull")):
        expect(world, node, line)
    assert read_disks(world, HOME) == sites.read_backups(world, STANDBY)[-1][1] == written


def test_a_guest_that_was_left_at_the_standby_after_a_double_run_loses_no_more_than_is_estimated():
    world = away()
    world.skip_time(3 * DAY_S)
    written = write(world, STANDBY)
    world.cut_line()
    expect(world, "n1", RECLAIM)
    world.cut_line(False)
    expect(world, "b1", "backup run web1")
    world.skip_time(600)
    expect(world, "b1", SWITCH)
    sites.watch(world)
    assert json.loads(expect(world, "n1", "site pull --json").out)["guests"][0]["result"] == "updated"
    sites.lose(world, STANDBY)
    assert reclaim(world, "--keep home --dry-run") > 3 * DAY_S
    assert 600 < reclaim(world) < 3600
    assert read_disks(world, HOME) == written


@RARE
@pytest.mark.parametrize("has_repository", [True, False])
def test_the_home_does_not_go_on_from_a_backup_that_the_standby_has_gone_back_from(has_repository):
    world = backed_up_there()
    good = sites.read_backups(world, STANDBY)[-1][0]
    write(world, STANDBY)
    for node, line in (("b1", "backup run web1"), ("n1", "site pull"), ("b1", f"{SWITCH} --id {good.id}")):
        expect(world, node, line)
    if has_repository:
        for name in sites.NODES[STANDBY]:
            world.nodes[name].is_broken = True
            invariants.cut_power(world, world.nodes[name])
        world.settle()
    else:
        expect(world, "n1", "site pull")
        sites.lose(world, STANDBY)
    reclaim(world)
    assert read_disks(world, HOME) == world.written


@pytest.mark.parametrize("line", ["backup run --all", pytest.param("backup run --due", marks=RARE)])
def test_the_disks_that_a_guest_has_left_do_not_become_its_newest_backup(line):
    world = backed_up_there()
    expect(world, "n1", "site pull")
    world.skip_time(3 * DAY_S)
    for node in sites.NODES[HOME]:
        expect(world, node, line)
    assert [records for backup, records in sites.read_backups(world, HOME) if not backup.is_aside][-1] == world.written


@RARE
def test_what_was_written_at_home_is_kept_although_the_last_backup_there_is_gone():
    world = switched()
    expect(world, "n1", f"backup remove web1 {sites.read_backups(world, HOME)[-1][0].id} --confirm web1")
    started_by_hand(world)
    go_back(world)
    assert any((STRAY_AT, STRAY) in each["vdb"] for each in list_aside(world))


@RARE
def test_a_backup_that_the_home_has_dated_back_is_no_earlier_point(monkeypatch):
    world = attacked()
    world.watchers = []
    invariants.write_records(world, 8)
    with monkeypatch.context() as patch:
        back_s = world.wall_clock() - world.good[0].at + 60
        patch.setattr(type(world.nodes["n1"].host), "wall_clock", lambda host: host.world.wall_clock() - back_s)
        expect(world, "n1", "backup run web1")
    expect(world, "b1", "site pull")
    newest = sites.read_backups(world, STANDBY)[-1]
    assert newest[0].at < world.good[0].at
    sites.lose(world, HOME)
    world.guests.allow(GUEST, REWIND)
    expect(world, "b1", f"{LOST} --at {world.good_at}")
    assert read_disks(world, STANDBY) == world.good[1]
    assert (sites.read_backups(world, STANDBY)[-1][0].is_aside, newest[1] != world.good[1]) == (True, True)


# ------------------------------------------------------------------- and a restore


def test_a_guest_that_has_moved_for_good_is_not_started_by_a_restore_at_its_old_home():
    world = removed_at_home()
    world.watchers = [invariants.check_single_copies]
    expect(world, "b1", "site forget web1")
    sites.watch(world)
    assert "as it has moved to lyon" in expect(world, "n1", "backup restore --all --confirm demo").out
    assert sites.find_sites(world, GUEST) == [STANDBY]


@RARE
def test_a_guest_that_an_attacker_has_removed_comes_back_to_the_rebuilt_home():
    world = attacked()
    world.watchers = []
    clusters.add_guest(world, "n1", "web2", "qcow2")
    world.guests.allow(GUEST, STOP, END, REWIND)
    for line in ("guest stop web1", "guest remove web1 --confirm web1", "backup run web2"):
        expect(world, "n1", line)
    expect(world, "b1", "site pull")
    sites.lose(world, HOME)
    expect(world, "b1", f"{LOST} --at {world.good_at}")
    expect(world, "b1", "backup run web1")
    sites.rebuild(world, HOME)
    expect(world, "n1", f"backup restore --all --confirm demo {NAS_B}")
    sites.watch(world)
    expect(world, "b1", BACK)
    assert sites.find_sites(world, GUEST) == [HOME]
