"""Replicas are compared without being asked, what 0.4.0 has left empty is found, and nothing copies over the data."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.replication import page_comparison
from kvmha.features.backup import peer_backup
from kvmha.policy.drbd.replica_comparison import HARMLESS_KIB
from kvmha.policy.values.units import DAY_S, KIB, MIB, TIB
from kvmha.storage.page_sums import PAGE
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks
from tests.sim import invariants
from tests.sim.guests import END, REWIND, STOP
from tests.sim.large_pair import DISK, MARKS, large_pair, read_marks, write
from tests.sim.moments import held, held_at_call
from tests.sim.pair import NODES, edit_cib, pair, replica, snapshots
from tests.sim.refusals import assert_refused, kill_before
from tests.sim.test_needless_restarts import alerts
from tests.sim.tools import timers
from tests.sim.verbs.backups import pair_with_backup, run
from tests.sim.verbs.pair import LATER, is_verified, with_difference
from tests.sim.week import bring_back, lose

TIMER = "kvmha-drbd-verify.timer"

BELOW = {offset: mark for offset, mark in MARKS.items() if offset < TIB}


def upgraded(*, lacking=""):
    """Return the large pair as 0.4.0 has left it, which has made the replica of one node, or of none."""
    world = timers.stop(large_pair(), TIMER)
    if lacking:
        lower = replica(world, lacking, DISK).lower
        lower.copy_from({}, TIB, lower.size)
        lower.blocks = {chunk: block for chunk, block in lower.blocks.items() if chunk * lower.pool.chunk_size < TIB}
    edit_cib(world, forget_origin)
    return world


def forget_origin(root):
    """Give the disk the record that 0.4.0 writes."""
    pool_disks.write(root, pool_disks.read(cib.read_records(root))[DISK].replace(is_made_whole=False))


def let_timer_run(world, days=0):
    timers.resume(world)
    world.changed()
    world.skip_time(days * DAY_S + 3600)
    world.sleep(2 * page_comparison.REWRITE_S)
    world.settle()
    return world


def find_points(world):
    points = json.loads(world.run("n2", "kvmha", "status", "--json").out)["points"]
    return [(point["level"], point["said"]) for point in points if point["name"] == "compared"]


def spoil(world, node, *offsets, data=b"other"):
    for offset in offsets:
        replica(world, node, DISK).lower.write(offset, data)


# ------------------------------------------------------------- after the upgrade


def test_a_large_disk_of_an_earlier_release_does_not_migrate_until_it_is_compared():
    world = upgraded()
    ((level, said),) = find_points(world)
    assert (level, "may be empty beyond 1 TiB" in said) == ("reduced", True)
    for line in ("migrate web1 n2", "migrate web1 n2 --cold", "drain n1"):
        done = world.kvmha("n1", line)
        assert done.rc != 0
        assert "not compared yet" in done.out + done.err
    assert invariants.find_places(world)["web1"] == "n1"
    let_timer_run(world)
    assert [level for level, _said in find_points(world)] == ["well"]
    assert alerts(world, "replicas-differ") == []
    run(world, "migrate web1 n2")


@pytest.mark.parametrize("line", ["guest clone web1 web2 --stopped --keep-identity", "disk move web1 vda slow"])
def test_no_copy_is_made_of_a_disk_in_doubt(line):
    assert "not compared yet" in upgraded().kvmha("n1", line, rc=2).err


@pytest.mark.forged("a replica lacks data")
def test_an_empty_replica_is_found_and_filled_without_a_command():
    world = upgraded(lacking="n2")
    run(world, "snapshot create web1")
    let_timer_run(world)
    assert read_marks(world, "n1") == read_marks(world, "n2") == MARKS
    assert (len(snapshots(world, "n1")), len(snapshots(world, "n2"))) == (1, 0)
    assert len(alerts(world, "replicas-differ")) == 2
    assert find_points(world) == []


@pytest.mark.forged("a replica lacks data")
def test_a_small_disk_gets_its_end_without_a_command():
    world = timers.stop(pair(), TIMER)
    last = replica(world, "n1", DISK).size - 512
    spoil(world, "n1", last, data=b"second GPT")
    edit_cib(world, forget_origin)
    assert replica(let_timer_run(world), "n2", DISK).lower.records[last] == b"second GPT"


@pytest.mark.forged("a replica lacks data")
def test_a_guest_on_the_empty_replica_overwrites_nothing_and_a_person_chooses():
    world = let_timer_run(upgraded(lacking="n1"))
    write(world, 3 * TIB, b"since")
    ((level, said),) = find_points(world)
    assert (level, "n1 has zeros in place of 24 KiB of data" in said) == ("bad", True)
    lose(world, "n2")
    bring_back(world, "n2")
    assert (read_marks(world, "n1"), read_marks(world, "n2")) == (BELOW, MARKS)

    assert_refused(world, f"drbd mend {DISK}", "in use on n1")
    assert "not confirmed" in world.kvmha("n1", f"drbd mend {DISK} --from n1", rc=2).err
    world.guests.allow("web1", STOP)
    run(world, "guest stop web1")
    assert "n1 lacks data" in world.kvmha("n1", "snapshot create web1").err
    run(world, f"drbd mend {DISK}", "guest start web1", f"drbd verify {DISK}")
    for node in NODES:
        assert read_marks(world, node) == MARKS
        assert replica(world, node, DISK).lower.records[3 * TIB] == b"since"


@pytest.mark.forged("a replica lacks data")
def test_a_replica_that_is_being_mended_starts_no_guest():
    world = upgraded(lacking="n2")
    world.kvmha("n1", f"drbd verify {DISK}", rc=1)
    world.guests.allow("web1", END, REWIND)
    with held(world, f"drbd mend {DISK}", "drbdadm adjust", node="n2"):
        invariants.cut_power(world, world.nodes["n1"])
        world.nodes["n1"].is_broken = True
        world.sleep(30)
    assert "web1" not in invariants.find_places(world)
    bring_back(world, "n1")
    assert read_marks(world, "n1") == read_marks(world, "n2") == MARKS


@pytest.mark.parametrize("step", ["drbdadm create-md", "drbdadm adjust"])
def test_the_watch_continues_a_killed_mend(step):
    world = with_difference()
    kill_before(world, f"drbd mend {DISK}", step)
    assert not replica(world, "n2", DISK).lower
    world.sleep(60)
    world.settle()
    assert is_verified(world)


def test_the_watch_leaves_a_mend_to_its_living_command():
    world = with_difference()
    with held(world, f"drbd mend {DISK}", "drbdadm create-md", node="n2") as command:
        world.sleep(45)
        assert not replica(world, "n2", DISK).lower
        assert "another command mends it" in world.kvmha("n1", f"drbd mend {DISK}", rc=2).err
    assert command.done.rc == 0


@pytest.mark.forged("a replica lacks data")
def test_the_watch_overwrites_no_replica_that_a_killed_mend_had_not_detached():
    world = timers.stop(with_difference(), TIMER)
    kill_before(world, f"drbd mend {DISK}", "drbdadm detach")
    world.sleep(60)
    assert LATER not in replica(world, "n2", DISK).lower.records
    assert "mend_source" not in invariants.find_partitions(world)[0].cib.text
    assert [level for level, _said in find_points(world)] == ["bad"]


# ---------------------------------------------------------------- every month


def test_the_status_has_the_age_of_the_comparison_and_says_when_it_is_overdue():
    world = let_timer_run(pair(), days=1)
    ((level, said),) = find_points(world)
    assert (level, said.startswith("2 disks, the longest ago ")) == ("well", True)
    assert "kvmha-compar" not in world.kvmha("n1", "cluster diff /root/cluster.yaml", rc=0).out
    run(world, "cluster apply /root/cluster.yaml")
    assert [level for level, _said in find_points(world)] == ["well"]
    timers.stop(world, TIMER).skip_time(61 * DAY_S)
    assert [level for level, _said in find_points(world)] == ["reduced", "reduced"]
    assert [level for level, _said in find_points(let_timer_run(world))] == ["well"]


@pytest.mark.forged("a replica is damaged")
def test_a_damaged_replica_sends_an_alert_and_is_mended_from_the_guests_side():
    world = large_pair()
    pages = range(TIB, TIB + HARMLESS_KIB * KIB + PAGE, PAGE)
    for offset in pages:
        write(world, offset, b"right")
    spoil(world, "n2", *pages)
    let_timer_run(world, days=1)
    assert len(alerts(world, "replicas-differ")) == 1
    assert [level for level, _said in find_points(world)] == ["bad"]
    run(world, f"drbd mend {DISK}", f"drbd verify {DISK}", node="n2")
    assert replica(world, "n2", DISK).lower.records[TIB] == b"right"


@pytest.mark.forged("a replica is damaged")
def test_no_backup_is_read_from_a_replica_that_differs(mocker):
    world = timers.stop(pair_with_backup(), TIMER)
    spoil(world, "n1", MIB)
    world.kvmha("n1", f"drbd verify {DISK}", rc=1)
    reads_of_peers = mocker.spy(peer_backup.STORE_SNAPSHOT, "call")
    run(world, "backup run web1")
    assert reads_of_peers.call_count == 0
    run(world, f"drbd mend {DISK}", "backup run web1")
    assert reads_of_peers.call_count == 1


@pytest.mark.forged("a page was changed in flight")
def test_a_page_that_was_changed_in_flight_raises_no_alarm():
    world = large_pair()
    spoil(world, "n2", TIB)
    let_timer_run(world, days=1)
    ((level, said),) = find_points(world)
    assert (level, "differs by 4 KiB" in said, alerts(world, "replicas-differ")) == ("well", True, [])
    run(world, f"drbd mend {DISK}")


def test_a_page_that_is_being_written_is_no_difference():
    world = timers.stop(large_pair(), TIMER)
    spoil(world, "n1", TIB + PAGE)
    with held_at_call(world, f"drbd verify {DISK}", page_comparison._Replicas, "confirm") as command:
        spoil(world, "n2", TIB + PAGE)
    assert command.done.rc == 0


@pytest.mark.forged("a replica is damaged")
def test_nothing_tells_the_right_side_of_a_stopped_guests_disk():
    world = timers.stop(large_pair(), TIMER)
    world.guests.allow("web1", STOP)
    run(world, "guest stop web1")
    spoil(world, "n1", TIB)
    world.kvmha("n1", f"drbd verify {DISK}", rc=1)
    assert_refused(world, f"drbd mend {DISK}", "nothing tells which replica is right")
    run(world, f"drbd mend {DISK} --from n2")
    assert read_marks(world, "n1") == MARKS
