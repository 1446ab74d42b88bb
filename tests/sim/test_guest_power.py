"""kvmha guest start, stop and restart: what they leave, and a cluster that does not do as it is told."""

from __future__ import annotations

import re

from kvmha.features.guests import power
from kvmha.tools.pacemaker.cib import (
    guest_definitions,
    holds,
    kept_stopped,
    move_constraint,
    target_role,
)
from kvmha.tools.pacemaker.crm_mon import parse_time
from tests.sim import clusters
from tests.sim.guest_stories import (
    FILE,
    edit_cib,
    read_cib,
    read_stored,
    run_both,
    with_password,
)
from tests.sim.guests import STOP
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.guests import (
    find_qemu,
    find_root,
)


def read_meta(world):
    return dict(read_cib(world).resource("db1").meta)


def test_stop_and_start_leave_nothing_behind_and_succeed_with_nothing_to_do():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    meta = read_meta(world)
    # A migration with its disks was cut short there.
    edit_cib(world, lambda root: move_constraint.tie_to_disks(root, "db1", "n2", until=int(world.wall_clock()) - 1))
    assert world.kvmha("n1", "guest stop db1", rc=0).out.endswith("db1: shut down\ndb1: stopped\n")
    assert read_meta(world) == {**meta, "target-role": "Stopped"}
    assert world.kvmha("n1", "guest stop db1", rc=0).out == "db1: unchanged, stopped\n"
    assert "db1: does not run (kvmha guest start db1" in world.kvmha("n1", "guest restart db1", rc=2).err
    assert (run_both(world, "guest start db1 --override")["node"], read_meta(world)) == ("n2", meta)
    version = find_root(world).get("epoch")
    assert world.kvmha("n1", "guest start db1", rc=0).out == "db1: unchanged, running on n2\n"
    assert (find_root(world).get("epoch"), holds.find_copy_source(find_root(world), "db1")) == (version, "n2")


def test_start_ends_the_stop_of_a_killed_removal_and_a_stop_outlasts_a_restore():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    meta = read_meta(world)
    edit_cib(world, lambda root: kept_stopped.stop_resources(root, ["db1"]))
    world.settle()
    world.kvmha("n1", "guest start db1", rc=0)
    assert read_meta(world) == meta
    edit_cib(world, lambda root: kept_stopped.stop_resources(root, ["db1"], note="vda"))
    world.settle()
    world.kvmha("n1", "guest stop db1", rc=0)
    edit_cib(world, lambda root: kept_stopped.cancel_stop(root, ["db1"]))
    assert read_meta(world) == {**meta, "target-role": "Stopped"}


def test_a_guest_that_does_not_start_is_a_failure_with_its_reason_and_is_tried_again_after_a_change():
    world = with_password()
    starts = []
    world.guests.allow("new1", STOP)

    def fail_start(process, name):
        is_start = "createXML" in name and process.env.get("OCF_RESOURCE_INSTANCE") == "new1"
        starts.extend([line] * is_start)
        return is_start

    world.on_step = fail_start
    for line in (
        f"guest add {FILE} nodes=n3 --override",
        "guest start new1",
        "guest set new1 vcpu=3 --override",
        "guest undo --all",
    ):
        if "undo" in line:
            others = {name: kept for name, kept in read_stored(world).items() if name != "new1"}
            edit_cib(world, lambda root, others=others: guest_definitions.write(root, others))
        error = world.kvmha("n1", line, rc=1).err
        assert re.search("kvmha: new1: not running: .*n3", error), error
        assert line in starts


def test_no_power_is_cut_while_the_cluster_still_watches_the_guest_and_no_ban_outlasts_a_minute(monkeypatch):
    """The cluster begins nothing while it waits for the stop of another guest."""
    world = clusters.three_nodes()
    world.kvmha("n1", "guest set web1 shutdown_time=600", rc=0)
    world.guests.allow("web1", STOP)
    world.part(Habits).ignore_power_button.add("web1")
    edit_cib(world, lambda root: target_role.write(root, "web1", target_role.STOPPED))
    world.sleep(5)
    monkeypatch.setattr(power, "START_TIMEOUT_S", 100.0)
    monkeypatch.setattr(power.GuestPower, "_read_timeout_s", lambda *_args: 0.0)
    qemu = find_qemu(world, "db1")
    bans = {}

    def note_ban(world):
        for end in find_root(world).xpath("//rule[@score='-INFINITY']/date_expression/@end"):
            bans.setdefault(end, parse_time(end) - world.wall_clock())

    world.watchers.append(note_ban)
    assert "db1: the cluster has not stopped it" in world.kvmha("n1", "guest restart db1 --force", rc=1).err
    assert (find_qemu(world, "db1"), len(bans), holds.list_moved(find_root(world))) == (
        qemu,
        4,
        (),
    )
    assert all(55 < seconds <= 60 for seconds in bans.values())
    world.close()
