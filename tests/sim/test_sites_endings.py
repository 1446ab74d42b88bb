"""The home burns and is rebuilt; a guest starts from an earlier point; a switch fails, or is final."""

from __future__ import annotations

import json

import pytest

from kvmha.policy.sites.site import TAKING
from tests.sim import clusters, invariants, sites
from tests.sim.guests import END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.test_needless_restarts import alerts
from tests.sim.verbs.disks import DAY_S
from tests.sim.verbs.sites import (
    BACK,
    GUEST,
    LOST,
    SWITCH,
    end_orders,
    is_back,
    is_pulled,
    is_switched,
    removed_at_home,
    replicated,
    switched,
)

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

RARE = pytest.mark.slow(rare="more kinds of what an ordinary test tries one of")

NAS_B = f"--repository sftp:reader@nas-b:{sites.FOLDERS[STANDBY]}/repository"


def check_protected(world):
    expect(world, "n1", "backup run web1")
    expect(world, "b1", "site pull")
    assert (is_back(world), sites.read_replicas(world)[GUEST].at) == (True, sites.read_backups(world, HOME)[-1][0].at)


# ------------------------------------------------------------------- the home burns


def test_a_home_is_rebuilt_from_its_standby_after_months():
    world = replicated()
    for node, line in (
        ("n1", "guest set web1 priority=20 backup.every=1h"), ("n1", "backup run web1"), ("b1", "site pull"),
    ):  # fmt: skip
        expect(world, node, line)
    sites.lose(world, HOME)
    world.guests.allow(GUEST, REWIND)
    expect(world, "b1", LOST)
    end_orders(world)
    expect(world, "b1", "guest set web1 priority=3")
    expect(world, "b1", "disk add web1 16M")
    for _ in range(2):
        world.skip_time(100 * DAY_S)
        expect(world, "b1", "backup run web1")
    expect(world, "b1", "backup prune")
    assert (
        "this describes demo (--cluster chooses another: lyon)" in expect(world, "b1", f"backup describe {NAS_B}").err
    )
    assert "cluster: lyon" in expect(world, "b1", "backup describe --cluster lyon").out
    assert "no such cluster: paris" in world.kvmha("b1", "backup describe --cluster paris", rc=2).err
    # The disks of the new home are behind until the way back.
    watchers = world.watchers
    world.watchers = []
    sites.rebuild(world, HOME)
    assert "vdc: was added at the standby" in expect(world, "n1", f"backup restore --all --confirm demo {NAS_B}").out
    sites.watch(world)
    assert sites.find_sites(world, GUEST) == [STANDBY]
    world.watchers = watchers
    world.guests.allow(GUEST, END)
    assert "priority: 20 -> 3" in world.kvmha("b1", BACK, rc=2).err
    expect(world, "b1", f"{BACK} --override")
    shown = expect(world, "n1", "cluster show").out
    assert all(field in shown for field in ("priority: 20", "prefers: n1", "every: 1h"))
    check_protected(world)


@RARE
def test_a_guest_that_has_moved_for_good_is_not_restored_at_its_old_home():
    world = removed_at_home()
    for line in ("site forget web1", "backup run web1"):
        expect(world, "b1", line)
    assert "web1: left out: it is a guest of lyon" in expect(world, "n1", f"backup restore --all {NAS_B}").out


def test_guests_that_swap_their_names_keep_their_replicas_and_backups():
    world = replicated()
    clusters.add_guest(world, "n1", "web2", "qcow2")
    for node, line in (("n1", "backup run web2"), ("b1", "site pull")):
        expect(world, node, line)
    before = sites.read_replicas(world)
    for name in (GUEST, "web2"):
        world.guests.allow(name, STOP)
        expect(world, "n1", f"guest stop {name}")
    for names in ("web1 old", "web2 web1", "old web2"):
        expect(world, "n1", f"guest rename {names}")
    expect(world, "b1", "site pull")
    swapped = {before["web2"].uuid: GUEST, before[GUEST].uuid: "web2"}
    assert {each.uuid: name for name, each in sites.read_replicas(world).items()} == swapped
    for site in (HOME, STANDBY):
        assert {(each.uuid, each.guest) for each, _records in sites.read_backups(world, site)} == set(swapped.items())


# ------------------------------------------------------------------ an earlier point


@clusters.stored
def attacked():
    """The standby has pulled a good backup, and two later ones. The good one's id and a time are in the world."""
    world = replicated()
    expect(world, "b1", "site pull")
    world.good, world.good_at = sites.read_backups(world, STANDBY)[-1], sites.format_time(world.wall_clock())
    for _ in range(2):
        world.skip_time(900)
        invariants.write_records(world, 8)
        expect(world, "n1", "backup run web1")
        expect(world, "b1", "site pull")
    return world


def watch_boots(world):
    """Return a list that gets the site and the disks of each boot."""
    boots = []
    booted = world.guests.booted

    def note(qemu):
        booted(qemu)
        boots.append((qemu.node.site, dict(world.guests.by_uuid[qemu.uuid].disks)))

    world.guests.booted = note
    world.guests.allow(GUEST, END, REWIND)
    return boots


def list_kept(world):
    return [each for each, _records in sites.read_backups(world, STANDBY) if each.is_aside and each.is_protected]


def test_the_day_of_ransomware():
    world = attacked()
    newest = sites.read_backups(world, STANDBY)[-1][0]
    boots = watch_boots(world)
    sites.lose(world, HOME)
    line = f"site switch --all --lost --at {world.good_at} --confirm demo"
    assert json.loads(expect(world, "b1", f"{line} --dry-run --json").out)["losses"][GUEST] > 1800
    assert f"protected backup {newest.id}" in expect(world, "b1", line).out
    assert "has gone back to backup" in expect(world, "b1", line).out
    assert (boots, [each.id for each in list_kept(world)]) == ([(STANDBY, world.good[1])], [newest.id])
    assert world.good[0].id in expect(world, "b1", "backup restore web1 --as /root/out --dry-run").out
    sites.give_power(world, HOME)
    sites.watch(world)
    end_orders(world)
    world.guests.allow(GUEST, END)
    expect(world, "b1", BACK)
    check_protected(world)


def test_a_planned_switch_to_an_earlier_point_continues_without_its_option():
    world = attacked()
    boots = watch_boots(world)
    at_home = sites.read_backups(world, HOME)
    home_id = next(each.id for each, _records in at_home if each.at == world.good[0].at)
    with held(world, f"{SWITCH} --id {home_id}", '"question":"leave"', "restic: save snapshot", node="b1") as switch:
        switch.command.send_signal(9)
    expect(world, "b1", "site pull")
    assert f"goes back to backup {world.good[0].id}" in expect(world, "b1", SWITCH).out
    assert (is_switched(world), boots[-1]) == (True, (STANDBY, world.good[1]))
    assert list_kept(world)[-1].at == sites.read_backups(world, HOME)[-1][0].at


@RARE
def test_a_guest_that_runs_at_the_standby_goes_back_to_an_earlier_point():
    world = attacked()
    boots = watch_boots(world)
    expect(world, "b1", SWITCH)
    expect(world, "b1", f"{SWITCH} --id {world.good[0].id}")
    assert (is_switched(world), boots[-1]) == (True, (STANDBY, world.good[1]))
    assert not list_kept(world)[-1].pulled_at
    end_orders(world)
    world.guests.allow(GUEST, END)
    expect(world, "b1", BACK)
    check_protected(world)


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (f"{SWITCH} --at 2001-01-01", "no backup from before the time of --at"),
        (f"{SWITCH} --at 2999-01-01", "--at: not in the past"),
        (f"{SWITCH} --id ffffffff", "no such backup: ffffffff"),
        ("site switch --all --id ffffffff", "--id: names the backup of one guest"),
        ("site rehearse web1 --at 2001-01-01", "cannot be rehearsed: no backup from before the time of --at"),
    ],
)
def test_a_point_that_is_not_there_is_refused_while_the_guest_runs(line, error):
    world = replicated()
    assert (error in world.kvmha("b1", line, rc=2).err, is_back(world)) == (True, True)


# ---------------------------------------------------------- protection does not end


def test_a_replica_is_pulled_after_a_switch_that_has_failed_and_people_hear_of_it():
    world = replicated()
    with held(world, SWITCH, '"question":"leave"', node="b1") as switch:
        world.cut_line()
    world.cut_line(False)
    assert (switch.done.rc, sites.read_replicas(world)[GUEST].state) == (1, TAKING)
    world.skip_time(3 * DAY_S)
    assert "overdue: 4 days old" in world.kvmha("b1", "site status", rc=1).out
    expect(world, "n1", "backup run web1")
    for _ in range(2):
        expect(world, "b1", "site pull --due")
    assert (is_pulled(world), len(alerts(world, "site-switch-unfinished"))) == (True, 1)
    assert alerts(world, "over") == []
    expect(world, "b1", BACK)
    expect(world, "b1", "site pull --due")
    assert [text.partition(" (")[0] for text in alerts(world, "over")] == ["over: web1: its switch is not finished"]
    check_protected(world)


def test_no_pull_makes_a_replica_of_a_guest_that_has_moved_for_good():
    world = removed_at_home()
    assert "its backups go on" in expect(world, "b1", "site forget web1").out
    for line in ("site pull", "site pull web1", "site status", "site forget web1"):
        expect(world, "b1", line)
    assert not sites.read_replicas(world)


def test_a_guest_stays_with_lost_only_if_its_home_is_silent():
    world = switched()
    assert "not lost: a host answers" in world.kvmha("b1", "site forget web1 --lost --confirm demo", rc=2).err
    sites.lose(world, HOME)
    assert "run kvmha site forget web1 --lost" in world.kvmha("b1", "site forget web1", rc=2).err
