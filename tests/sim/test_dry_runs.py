"""The dry run of each case changes nothing, refuses what the run refuses, and nothing that works."""

from __future__ import annotations

import contextlib
from unittest import mock

import pytest

from kvmha.actions.command_frame import frame
from tests.sim import driver, dry_runs, faults
from tests.sim.verbs import find_cases

GUESTS = ("web1", "db1", "gw", "old1", "new1")
"""Those that the cases name."""

PATIENCE_S = 120.0
"""A run that lasts longer is at work, or waits for its turn, which a dry run does not."""


def claim_guests(world, node):
    claimed = []

    def play(process):
        with frame.operate(process.node.host, "disk move", *GUESTS):
            claimed.append(True)
            process.node.host.sleep(faults.WEEK_S)

    process = world.nodes[node].spawn(["kvmha"], play=play)
    assert world.wait_until(lambda: claimed or not process.is_alive, PATIENCE_S)
    assert claimed, process.read_output(2)


def lose_other_nodes(world, node):
    """Of three nodes the last has no quorum then, and that of a pair is alone."""
    faults.inject(world, faults.QUORUM, world.nodes[node])
    world.settle()


def assert_run_fails(world, case, dry):
    command = driver.start(world, case)
    world.wait_until(lambda: not command.is_alive, PATIENCE_S)
    # A command that leaves its work to a service exits with 0 before that is refused.
    has_worked = not command.is_alive and not command.rc and case.is_done(world)
    assert not has_worked, f"only the dry run is refused: {dry.out}{dry.err}"


def assert_run_is_not_refused(world, case):
    """The command is followed up to its first change."""
    changes = []
    note_change = frame.Operation.note_change

    def note(operation):
        if world.process.origin is command:
            changes.append(operation)
        note_change(operation)

    with mock.patch.object(frame.Operation, "note_change", note):
        command = driver.start(world, case)
        world.wait_until(lambda: not command.is_alive or changes, PATIENCE_S)
    assert command.is_alive or command.rc != dry_runs.REFUSED, f"only the run is refused: {command.read_output(2)}"


@pytest.mark.parametrize("hinder", [None, claim_guests, lose_other_nodes], ids=["free", "claimed", "alone"])
@pytest.mark.parametrize("case", [case for case in find_cases() if dry_runs.has_dry_run(case.line.split())], ids=str)
def test_a_dry_run_changes_nothing_and_is_refused_as_the_run(case, hinder):
    with contextlib.closing(case.world()) as world:
        if hinder:
            hinder(world, case.node)
        dry = dry_runs.type_dry_run(world, case.node, driver.list_words(case))
        if not hinder:
            # That the run works, test_verbs.py shows.
            assert not dry_runs.is_refused(dry), dry.out + dry.err
        elif dry_runs.is_refused(dry):
            assert_run_fails(world, case, dry)
        else:
            assert_run_is_not_refused(world, case)
