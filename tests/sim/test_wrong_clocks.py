"""A clock that is minutes, days or years wrong, either way, decides nothing that matters."""

from __future__ import annotations

import pytest

from kvmha.policy.backups.disk_snapshots import UNDO_KEPT_S
from kvmha.policy.disks.pools import KEPT_S
from kvmha.policy.values.units import DAY_S
from kvmha.tools.systemd.timer_rest import LONGEST_S
from tests.sim import clocks, clusters, invariants, pair
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.test_old_host_first import FIELDS, boot, lose
from tests.sim.test_status import Status
from tests.sim.test_undone_restores import allowed, wait_for_timer
from tests.sim.tools import timers
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.verbs import backups
from tests.sim.verbs.pair import with_snapshot


def for_each_error(quick):
    """Run a story with each wrong clock; with all but one of them it is slow."""
    slow = pytest.mark.slow(rare="the same story with another wrong clock")
    cases = [pytest.param(by, id=name, marks=() if name == quick else slow) for name, by in clocks.ERRORS_S.items()]
    return pytest.mark.parametrize("ahead_s", cases)


# --------------------------------------------------------------- configurations


@clusters.stored
def n1_went_on_alone():
    world = pair.pair()
    lose(world, "n2")
    world.sleep(60)
    timers.wait_for_watch(world)
    world.kvmha("n1", "guest set web1 priority=3", rc=0)
    lose(world, "n1")
    world.sleep(120)
    return world


def accept_loss(world, node, dead):
    # Each boot is still judged.
    if invariants.check_disks in world.watchers:
        world.watchers.remove(invariants.check_disks)
    world.guests.allow("web1", REWIND, END)
    boot(world, node)
    world.kvmha(node, f"cluster start --without {dead} --accept-loss", rc=0)


def list_configured(world, node):
    return world.nodes[node].part(Pacemaker).partition.cib.root.xpath("//primitive[@type='VirtualDomain']/@id")


def check_that_n1_joins_n2(world):
    world.kvmha("n2", f"guest create shop {FIELDS} image={pair.IMAGE}", rc=0)
    guests = set(invariants.find_qemus(world))
    boot(world, "n1")
    world.sleep(60)
    assert "shop" in list_configured(world, "n1")
    assert set(invariants.find_qemus(world)) == guests


@for_each_error(quick="")
@pytest.mark.lasting_fault
def test_an_accepted_loss_wins_also_if_both_hosts_boot_together(ahead_s):
    world = n1_went_on_alone()
    clocks.set_wrong(world, "n2", ahead_s)
    accept_loss(world, "n2", "n1")
    clocks.correct_all(world)
    world.kvmha("n2", f"guest create shop {FIELDS} image={pair.IMAGE}", rc=0)
    lose(world, "n2")
    boot(world, "n1", "n2")
    assert "shop" in list_configured(world, "n1")


@for_each_error(quick="")
@pytest.mark.lasting_fault
def test_a_start_without_the_others_wins_also_if_all_boot_together(ahead_s):
    world = clusters.empty_nodes(2)
    invariants.watch(world)
    clusters.add_guest(world, "n1", "db1", "qcow2")
    lose(world, "n2")
    world.sleep(60)
    lose(world, "n1")
    clocks.set_wrong(world, "n2", ahead_s)
    boot(world, "n2")
    world.kvmha("n2", "cluster start --without n1", rc=0)
    clocks.correct_all(world)
    world.kvmha("n2", "guest set db1 priority=7", rc=0)
    lose(world, "n2")
    boot(world, "n1", "n2")
    root = world.nodes["n1"].part(Pacemaker).partition.cib.root
    assert root.xpath("//primitive[@id='db1']//nvpair[@name='priority']/@value") == ["7"]


@for_each_error(quick="years behind")
@pytest.mark.lasting_fault
def test_the_host_that_runs_alone_wins_over_one_that_boots(ahead_s):
    """Both have accepted a loss, and n1 has done so first."""
    world = pair.pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "cluster shutdown --confirm demo", rc=0)
    world.settle()
    world.guests.orders.clear()
    world.nodes["n2"].is_broken = True
    accept_loss(world, "n1", "n2")
    lose(world, "n1")
    clocks.set_wrong(world, "n2", ahead_s)
    accept_loss(world, "n2", "n1")
    clocks.correct_all(world)
    check_that_n1_joins_n2(world)


# -------------------------------------------------------------------- deletions


def let_hosts_compare(world):
    for _ in range(3):
        timers.wait_for_watch(world)


def set_wrong(world, ahead_s, *names):
    for name in names:
        clocks.set_wrong(world, name, ahead_s)
    let_hosts_compare(world)


def do_with_wrong_clock(world, ahead_s, names, action):
    """Date something by clocks that are behind, and correct them; or let them jump ahead afterwards."""
    set_wrong(world, min(ahead_s, 0), *names)
    action()
    set_wrong(world, max(ahead_s, 0), *names)


@for_each_error(quick="")
@pytest.mark.parametrize("names", [("n1",), ("n1", "n2")], ids=["one host", "both hosts"])
def test_a_removed_disk_has_its_seven_days(ahead_s, names):
    world = pair.pair()
    world.guests.allow("web1", DROP)
    world.skip_time(30 * DAY_S)
    do_with_wrong_clock(world, ahead_s, names, lambda: world.kvmha("n1", "disk remove web1 vdb", rc=0))
    assert "web1-vdb: unused, kept" in world.kvmha("n1", "pool prune", rc=0).out
    world.skip_time(KEPT_S - 280)
    assert "web1-vdb: unused, kept" in world.kvmha("n1", "pool prune", rc=0).out
    clocks.correct_all(world)
    let_hosts_compare(world)
    world.skip_time(KEPT_S)
    assert "web1-vdb: deleted" in world.kvmha("n1", "pool prune", rc=0).out


@for_each_error(quick="")
@pytest.mark.parametrize("names", [("n1",), ("n1", "n2")], ids=["one host", "both hosts"])
def test_the_state_before_a_restore_has_its_three_days_on_both_hosts(ahead_s, names):
    def count_after(seconds):
        world.skip_time(seconds)
        wait_for_timer(world)
        return [len(pair.snapshots(world, node, "vg0")) for node in ("n1", "n2")]

    world = allowed(with_snapshot(), "web1")
    do_with_wrong_clock(world, ahead_s, names, lambda: world.kvmha("n1", "snapshot restore web1 --confirm web1", rc=0))
    assert count_after(UNDO_KEPT_S - 280) == [2, 2]
    assert count_after(LONGEST_S + 600) == [1, 1]


@for_each_error(quick="")
def test_recent_backups_stay(ahead_s):
    def back_up():
        for _ in range(2):
            world.kvmha("n1", "backup run db1", rc=0)

    world = clusters.three_nodes()
    files = world.nodes["n1"].files
    described = files.read("/root/cluster.yaml").decode().partition("backup:")[0]
    files.put("/root/cluster.yaml", f"{described}backup: {{repository: {backups.REPOSITORY}, keep: {{by_hand: 0}}}}\n")
    world.kvmha("n1", "cluster apply /root/cluster.yaml", rc=0)
    back_up()
    do_with_wrong_clock(world, ahead_s, world.nodes, back_up)
    back_up()
    world.kvmha("n1", "backup prune", rc=0)
    assert len(backups.read_backups(world, "db1")) == 6
    clocks.correct_all(world)
    let_hosts_compare(world)
    world.skip_time(20 * DAY_S)
    back_up()
    world.kvmha("n1", "backup prune", rc=0)
    assert len(backups.read_backups(world, "db1")) < 8


@for_each_error(quick="days ahead")
def test_the_lock_of_a_running_backup_stays(ahead_s):
    world = backups.with_three_backups()
    set_wrong(world, ahead_s, "n3")
    repository = world.nodes["n1"].files.find(f"{backups.REPOSITORY}/config")
    with held(world, "backup run db1", "^restic: save", node=invariants.find_places(world)["db1"]) as backup:
        (lock,) = repository.locks
        world.kvmha("n3", "backup prune")
        assert repository.locks == [lock]
    assert backup.done.rc == 0


@for_each_error(quick="")
def test_a_remark_ends_although_the_clock_was_wrong_at_its_time(ahead_s):
    world = pair.pair()
    set_wrong(world, ahead_s, "n1")
    lose(world, "n2")
    world.sleep(60)
    clocks.correct_all(world)
    boot(world, "n2")
    let_hosts_compare(world)
    assert [point["said"] for point in Status(world, "n1").amiss if point["name"] == "actions"] == []


# ---------------------------------------------------- commands, and the comparison


@for_each_error(quick="minutes behind")
@pytest.mark.parametrize("name", ["n1", "n2"], ids=["the coordinator", "the other host"])
def test_a_wrong_clock_is_named_and_holds_up_no_command(ahead_s, name):
    def describe(node):
        return [point["said"] for point in Status(world, node).amiss if point["name"] == "clocks"]

    world = pair.pair()
    set_wrong(world, ahead_s, name)
    is_n2_ahead = (ahead_s > 0) == (name == "n2")
    assert [f"{'ahead of' if is_n2_ahead else 'behind'} n1:" in said for said in describe("n1")] == [True]
    world.guests.allow("web1", STOP, END)
    for node, line in (("n2", "guest restart web1"), ("n2", "migrate web1 n2"), ("n1", "drain n2")):
        began_at = world.clock
        world.kvmha(node, line, rc=0)
        assert world.clock - began_at < 60
    world.kvmha("n1", "undrain n2", rc=0)
    clocks.correct_all(world)
    let_hosts_compare(world)
    assert describe("n1") == describe("n2") == []


# --------------------------------------------------------------------- monitors


@for_each_error("days behind")
def test_a_guest_that_crashes_after_a_jump_of_its_hosts_clock_is_restarted(ahead_s):
    world = clusters.three_nodes()
    world.guests.allow("db1", END)
    world.kvmha("n1", "guest restart db1", rc=0)
    world.sleep(20)
    clocks.set_wrong(world, "n2", ahead_s)
    next(each for each in invariants.find_qemus(world) if each.name == "db1").process.end()
    assert world.wait_until(lambda: "db1" in invariants.find_places(world), 90), world.story()
    clocks.correct_all(world)
