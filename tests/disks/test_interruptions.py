"""Commands that are killed, and copies that end, under a guest that writes."""

from __future__ import annotations

import pytest

from tests.kills import Killed

pytestmark = pytest.mark.covers("kvmha/actions/command_frame/", "kvmha/actions/pools/", "kvmha/features/guests/")

MOVE = "disk move vm7 vda one"

PATCH = """\
case $1 in
    --query) cat cib.xml ;;
    --patch) cp draft.xml cib.xml; cp draft.xml patched.xml ;;
esac
"""


@pytest.fixture
def writing_agent(vm7):
    """Let the agent change the configuration."""
    for name, script in (("cibadmin", PATCH), ("crm_diff", 'cp "$4" draft.xml; echo patch; exit 1')):
        vm7.node.write(f"/usr/sbin/{name}", f"#!/bin/sh\ncd {vm7.node.folder}\n{script}\n", 0o755)


def assert_whole(vm7):
    """See that nothing is unfinished, and nothing is in a pool that the cluster does not know."""
    vm7.check_failover()
    assert not vm7.is_paused
    assert not any(disk.work or disk.work_size for disk in vm7.made.values())
    files = {str(path) for pool in ("one", "two") for path in (vm7.node.folder / pool).iterdir()}
    assert {path for path in files if ".kvmha-probe-" not in path} == {disk.source for disk in vm7.made.values()}
    named = {disk.path for disk in vm7.defined.values()}
    assert all(bool(disk.unused_since) != (disk.source in named) for disk in vm7.made.values())


def test_a_failover_finds_all_records_after_each_step_of_a_move(vm7):
    steps = []

    def write_and_check(step):
        steps.append(step)
        vm7.write()
        vm7.check_failover()

    assert vm7.add().after_steps(MOVE, write_and_check).rc == 0
    assert steps[steps.index("pause_for_switch") :][:3] == ["pause_for_switch", "--patch", "pivot"]
    assert_whole(vm7)


def kill_in_switch(vm7, *, is_stored):
    steps = []

    def act(step):
        steps.append(step)
        if "pause_for_switch" in steps and (step == "--patch" or not is_stored):
            raise Killed

    assert vm7.after_steps(MOVE, act) is None
    assert vm7.is_paused


@pytest.mark.slow(rare="a move that is killed in the moment of its switch")
@pytest.mark.parametrize("is_stored", [True, False])
def test_the_agent_resumes_a_guest_that_a_killed_move_has_left_paused(vm7, writing_agent, is_stored):
    vm7.add().write()
    kill_in_switch(vm7, is_stored=is_stored)
    assert "is paused for the move" in vm7.monitor(190)
    assert vm7.is_paused
    assert "was resumed" in vm7.monitor(190, after_s=60)
    assert not vm7.is_paused
    vm7.write()
    vm7.check_failover()
    assert vm7.running["vda"].path.endswith("own.qcow2") != is_stored
    assert vm7.monitor() == ""
    vm7.kvmha(MOVE)
    assert_whole(vm7)


@pytest.mark.slow
def test_a_slow_command_does_not_switch_once_the_agent_has_resumed_the_guest(vm7, writing_agent):
    def act(step):
        if step == "pause_for_switch":
            vm7.monitor(190, after_s=60)
            vm7.write()

    assert vm7.add().after_steps(MOVE, act).rc == 1
    vm7.check_failover()
    assert vm7.defined["vda"].path.endswith("own.qcow2")


@pytest.mark.slow(rare="somebody aborts the block job of a move with virsh")
@pytest.mark.parametrize("when", ["set_copy_speed", "--patch"])
def test_a_copy_that_is_cancelled_leaves_the_guest_on_its_disk(vm7, when):
    def cancel(step):
        if step == when and "<mirror" in vm7.state()[2] and (when != "--patch" or vm7.is_paused):
            vm7.sh("virsh -q blockjob vm7 vda --abort")

    done = vm7.add().after_steps(MOVE, cancel)
    assert done.rc == 1
    assert "stays on its old disk" in done.err
    assert not vm7.is_paused
    vm7.write()
    vm7.check_failover()
    assert vm7.monitor() == ""
    assert "(kvmha disk move vm7 vda one)" in vm7.kvmha("disk list")
    assert "unfinished move" in vm7.refused("disk grow vm7 vda 1G")
    vm7.kvmha("disk move vm7 vda --cancel" if when == "set_copy_speed" else MOVE)
    assert_whole(vm7)


@pytest.mark.slow
def test_a_stopped_guest_that_ran_during_the_copy_stays_on_its_disk(vm7):
    def run_for_a_while(step):
        if step == "convert":
            vm7.node.start("vm7"), vm7.write(), vm7.node.stop("vm7")
            vm7.pacemaker._probe("vm7")

    vm7.add().node.stop("vm7")
    done = vm7.after_steps(MOVE, run_for_a_while)
    assert done.rc == 1
    assert "during the copy" in done.err
    vm7.check_failover()
    vm7.kvmha(MOVE)
    assert_whole(vm7)
