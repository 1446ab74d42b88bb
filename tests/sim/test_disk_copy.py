"""kvmha migrate --copy-disks: stopped first, compared, set aside; and reverted whatever goes wrong."""

from __future__ import annotations

import json
import os
import re
import signal

import pytest

from kvmha.features.migration.disk_copy import HOLD_S
from kvmha.tools.pacemaker.cib import holds, move_constraint
from tests.sim import invariants
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.pair import edit_cib
from tests.sim.test_guards_of_guests import unmanage
from tests.sim.verbs.migration import LOCAL_DISK, local_disk

COPY = "migrate old1 n3 --copy-disks"

FOLDER, NAME = os.path.split(LOCAL_DISK)

SET_ASIDE = (f"rename {LOCAL_DISK}", "cibadmin --query")


def stoppable():
    world = local_disk()
    world.guests.allow("old1", STOP)
    return world


def list_files(world):
    """Return the names beside the disk on the source and on the target, without the time in them."""
    names = (world.nodes[node].host.list_names(FOLDER) for node in ("n1", "n3"))
    return [[re.sub(r"-\d{8}T\d{6}Z$", "", name) for name in each] for each in names]


def check_reverted(world, done, reason, *, left=()):
    assert re.search(f"{reason}.*old1: started on n1 again", done.out + done.err, re.DOTALL), done.out + done.err
    assert (done.rc != 0, list_files(world)) == (True, [[NAME], list(left)])
    assert (invariants.find_places(world)["old1"], invariants.find_leftovers(world)) == ("n1", [])


def end_hold(world):
    for name in invariants.find_leftovers(world):
        world.run("n1", "cibadmin", "--delete", "--xml-text", f"<rsc_location id='{name}'/>")


def spoil(world):
    world.nodes["n3"].files.get(LOCAL_DISK).write(0, b"?")


def test_the_plan_touches_nothing_and_names_the_disk_or_what_forbids_its_copy():
    world = local_disk()
    before = invariants.describe_state(world)
    plan = json.loads(world.kvmha("n1", f"{COPY} --dry-run --json", rc=0).out)
    assert (plan["is_cold"], [each["path"] for each in plan["copies"]]) == (True, [LOCAL_DISK])
    assert (invariants.describe_state(world), list_files(world)) == (before, [[NAME], []])
    world.nodes["n3"].files.put(LOCAL_DISK, "somebody's")
    done = world.kvmha("n1", f"{COPY} --dry-run --json", rc=2)
    assert (list(json.loads(done.out)), len(done.err.splitlines())) == (["refusal"], 1)
    assert f"n3: already has a file {LOCAL_DISK}" in done.err


def test_the_disk_is_there_and_the_own_one_has_another_name_before_the_guest_may_start():
    world = stoppable()
    own = world.nodes["n1"].files.get(LOCAL_DISK)
    own.mode = 0o600
    own.uid = 64055
    own.gid = 104
    with held(world, COPY, *SET_ASIDE) as copy:
        assert list_files(world) == [[f"{NAME}.moved-to-n3"], [NAME]]
        there = world.nodes["n3"].files.get(LOCAL_DISK)
        assert (there.mode, there.uid, there.gid) == (0o600, 64055, 104)
        assert there.content.records == own.content.records != {}
        assert not [file for file in copy.command.fds.values() if getattr(file, "entry", None) is own]
        assert "old1" not in invariants.find_places(world)
        assert holds.find_copy_source(invariants.find_partitions(world)[0].cib.root, "old1") == "n1"
    assert copy.done.rc == 0
    assert re.search(r"the same on both nodes \(SHA-256 [0-9a-f]{64}\)", copy.done.out)
    assert invariants.find_places(world)["old1"] == "n3"


def test_a_copy_that_is_another_is_no_copy():
    world = stoppable()
    with held(world, COPY, "sparseSendAll") as copy:
        spoil(world)
    check_reverted(world, copy.done, "differs from the original")


def test_what_cannot_be_removed_there_is_told():
    world = stoppable()
    with held(world, COPY, "sparseSendAll") as copy:
        spoil(world)
        world.on_step = lambda _process, name: f"delete {LOCAL_DISK}" in name
    check_reverted(world, copy.done, f"{LOCAL_DISK}: not removed on n3, remove it there", left=[NAME])


def test_a_target_that_breaks_off_leaves_all_as_it_was():
    world = stoppable()
    world.on_step = lambda _process, name: "sparseSendAll" in name
    check_reverted(world, world.kvmha("n1", COPY, rc=1), "Input/output error")


def test_a_file_that_somebody_else_has_made_meanwhile_is_not_removed():
    world = stoppable()
    with held(world, COPY, f"create {LOCAL_DISK}") as copy:
        world.nodes["n3"].files.put(LOCAL_DISK, "somebody's")
    check_reverted(world, copy.done, "exists already", left=[NAME])
    assert world.nodes["n3"].files.read(LOCAL_DISK) == b"somebody's"


def test_ctrl_c_reverts_it():
    world = stoppable()
    with held(world, COPY, "sparseSendAll", "crm_mon") as copy:
        copy.command.send_signal(signal.SIGINT)
    check_reverted(world, copy.done, "the same on both nodes")
    assert copy.done.rc == 130


@pytest.mark.parametrize("later", [(), ("cibadmin --patch",), ("cibadmin --patch", "crm_mon")], ids=len)
def test_once_the_disks_are_renamed_ctrl_c_lets_the_guest_start_on_the_target(later):
    world = stoppable()
    with held(world, COPY, *SET_ASIDE, *later) as copy:
        copy.command.send_signal(signal.SIGINT)
    world.settle()
    assert (invariants.find_places(world).get("old1"), invariants.find_leftovers(world)) == ("n3", [])
    assert "n1: start old1" not in world.story().partition("stop old1")[2]
    assert "starts on n1" not in copy.done.out + copy.done.err


def refuse_order(world, errors):
    """Have so many changes of the configuration fail after the disk is renamed; return the finished command."""
    left = iter([True] * errors)
    with held(world, COPY, *SET_ASIDE) as copy:
        world.on_step = lambda _process, name: "cibadmin --patch" in name and next(left, False)
    world.on_step = None
    return copy.done


def test_a_cluster_that_does_not_take_the_move_leaves_all_as_it_was():
    world = stoppable()
    check_reverted(world, refuse_order(world, 1), "not migrated: cibadmin")


def test_one_that_takes_nothing_more_starts_the_guest_on_the_source_later():
    world = stoppable()
    assert refuse_order(world, 100).rc == 1
    assert world.wait_until(lambda: invariants.find_places(world).get("old1") == "n1", 2 * HOLD_S)


def test_nothing_is_reverted_if_the_cluster_no_longer_holds_the_guest():
    """The order may have arrived although its command has failed."""
    world = stoppable()
    with held(world, COPY, *SET_ASIDE) as copy:
        unmanage(world, "old1")
        end_hold(world)
        once = iter([True])
        world.on_step = lambda _process, name: "cibadmin --patch" in name and next(once, False)
    assert (copy.done.rc, list_files(world)) == (1, [[f"{NAME}.moved-to-n3"], [NAME]])


def test_a_guest_that_does_not_stop_is_not_copied():
    world = stoppable()
    with held(world, COPY, "cibadmin --patch") as copy:
        unmanage(world, "old1")
    assert (copy.done.rc, "old1: the cluster has not stopped it" in copy.done.err) == (1, True), copy.done.err
    assert (list_files(world), invariants.find_leftovers(world)) == ([[NAME], []], [])


def test_a_guest_that_was_started_meanwhile_is_not_moved():
    world = stoppable()
    with held(world, COPY, "sparseSendAll", "crm_mon") as copy:
        end_hold(world)
        assert world.wait_until(lambda: "old1" in invariants.find_places(world), 60)
    check_reverted(world, copy.done, "old1: was started while its disks were copied")


# ------------------------------------------------------------------------ a kill


def killed(*steps):
    world = stoppable()
    with held(world, COPY, *steps) as copy:
        copy.command.end()
    return world


def test_what_was_cut_short_is_left_to_a_command_that_may_revert_it():
    world = killed(*SET_ASIDE)
    assert (
        "interrupted (a run without --dry-run reverts that first)" in world.kvmha("n1", f"{COPY} --dry-run", rc=2).err
    )
    assert "kvmha migrate old1 on n1 reverts it" in world.kvmha("n2", COPY, rc=2).err
    # The record of n1 is of an earlier move then: to revert that would offer the cluster old disks.
    edit_cib(world, lambda root: move_constraint.tie_to_disks(root, "old1", "n3", until=int(world.wall_clock()) + 3600))
    assert "kvmha migrate old1 on n3 reverts" in world.kvmha("n1", COPY, rc=2).err
    assert holds.find_copy_source(invariants.find_partitions(world)[0].cib.root, "old1") == "n3"
    # Without the hold nobody knows where it has run since.
    unmanage(world, "old1")
    edit_cib(world, lambda root: move_constraint.remove(root, "old1"))
    message = "old1: not running, and n3 has its disks since a migration that was interrupted"
    assert message in world.kvmha("n1", COPY, rc=2).err
    assert list_files(world) == [[f"{NAME}.moved-to-n3"], [NAME]]


def test_a_guest_that_has_arrived_before_the_kill_keeps_its_new_disks():
    world = killed(*SET_ASIDE, "cibadmin --patch", "crm_mon")
    assert "already runs on n3" in world.kvmha("n1", COPY, rc=2).err
    assert list_files(world) == [[f"{NAME}.moved-to-n3"], [NAME]]
