"""What backups, snapshots, restores and sites do when another command has their guest, and what they let pass."""

from __future__ import annotations

import json

import pytest

from tests.sim import invariants, sites
from tests.sim.guests import END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.test_claims import COPY, MOVE, list_tasks
from tests.sim.verbs import backups, pair
from tests.sim.verbs.backups import LATE, RESTORE, has_mark, read_backups, read_disks
from tests.sim.verbs.sites import SWITCH, replicated

READING = "FUSE: read"


def list_alerts(world):
    return [text for node in world.nodes.values() for _at, _name, text, fields in node.log if "ALERT_KIND" in fields]


def test_no_restore_during_the_move_of_a_disk():
    world = backups.stopped_with_backup()
    world.guests.allow("web1", REWIND)
    with held(world, MOVE, COPY, node="n2") as move:
        err = world.kvmha("n1", RESTORE.line, rc=2).err
    assert "disk move by root on n2" in err
    assert (move.done.rc, has_mark(read_disks(world, "web1"), LATE)) == (0, True)


def test_a_backup_is_not_removed_under_its_restore():
    world = backups.stopped_with_backup()
    world.guests.allow("web1", REWIND)
    with held(world, RESTORE.line, "NBD: write") as restore:
        assert "backup restore by root on n1" in world.kvmha("n2", "backup remove web1 --all --confirm web1", rc=2).err
    assert (restore.done.rc, RESTORE.is_done(world)) == (0, True)


def test_the_timers_come_back_to_a_claimed_guest_without_an_alert_or_a_task():
    world = backups.with_backup()
    world.skip_time(3 * backups.DAY_S)
    before = read_backups(world, "db1")
    alerts = list_alerts(world)
    with held(world, "disk grow db1 vda 32M", "libvirt on n2"):
        tasks = list_tasks(world, options="--guest db1")
        assert "disk grow by root on n1" in world.kvmha("n2", "backup run --due", rc=0).err
        assert world.kvmha("n2", "snapshot create --due", rc=0).err == ""
        assert (read_backups(world, "db1"), list_tasks(world, options="--guest db1")) == (before, tasks)
        for node, line, code in (("n1", "db1", 2), ("n2", "db1", 2), ("n1", "--all", 1), ("n2", "--all", 1)):
            assert "disk grow by root on n1" in world.kvmha(node, f"backup run {line} --dry-run", rc=code).err
    world.kvmha("n2", "backup run --due", rc=0)
    assert (len(read_backups(world, "db1")), list_alerts(world)) == (len(before) + 1, alerts)


@pytest.mark.parametrize("line", ["guest stop web1", "drain n1"])
def test_a_backup_keeps_nobody_from_stopping_or_moving_its_guest(line):
    world = backups.with_backup()
    world.guests.allow("web1", STOP)
    with held(world, "backup run web1", READING):
        world.kvmha("n2", line, rc=0)
        assert "web1" not in [each.name for each in invariants.find_qemus(world) if each.node.name == "n1"]


def test_no_claim_keeps_a_snapshot_in_a_thin_pool():
    world = pair.with_snapshot()
    with held(world, "disk grow web1 vda 64M", "lvextend|lvresize") as grow:
        world.kvmha("n1", f"snapshot remove web1 {pair.find_snapshot()}", rc=0)
    assert (grow.done.rc, pair.has_no_snapshot(world)) == (0, True)


def test_the_hook_of_a_switch_is_not_refused_by_the_claim_of_that_switch():
    world = replicated()
    files = world.nodes["b1"].files
    files.put("/root/hook", '#!/bin/sh\nkvmha guest set "$KVMHA_GUEST" priority=7\n', 0o755)
    files.put("/root/cluster.yaml", files.read("/root/cluster.yaml").replace(b"site: {", b"site: {hook: /root/hook, "))
    sites.expect(world, "b1", "cluster apply /root/cluster.yaml")
    world.guests.allow("web1", END)
    sites.expect(world, "b1", SWITCH)
    assert ("guest set", "b1", "done") in list_tasks(world, "b1")


def test_a_pull_of_the_timer_leaves_a_task_only_if_it_had_work():
    world = replicated()
    before = list_tasks(world, "b1")
    for _ in range(2):
        sites.expect(world, "b1", "site pull --due")
    (task, *earlier) = json.loads(world.kvmha("b1", "tasks --json", rc=0).out)["tasks"]
    assert (task["verb"], task["user"], task["guests"], len(earlier)) == ("site pull", "timer", ["web1"], len(before))
