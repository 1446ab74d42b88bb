"""One scenario on this machine and on a simulated node: a generator of labels with answers, which must be equal."""

from __future__ import annotations

import re

from kvmha.errors import UserError
from kvmha.host import CommandError
from tests.sim.world import World


def attempt(call, *arguments, **options):
    """Return what a call returns, or the kind and the words of its error."""
    try:
        return call(*arguments, **options)
    except (CommandError, UserError) as error:
        return type(error).__name__, str(error)


def run_played(scenario, folder, world=None):
    """Return the answers of ``scenario(host, folder)`` in a process of a simulated node."""
    world = world or World()
    answers = []
    if not world.nodes:
        world.add_node("n1").power_on()
        world.settle()
    node = world.nodes["n1"]
    node.files.make_folders(folder)
    try:
        world.finish(node.spawn(("scenario",), play=lambda _process: answers.extend(scenario(node.host, folder))))
    finally:
        world.close()
    return answers


def assert_same(played, real):
    """Compare the answers one by one; the ids of processes may differ."""
    ours, theirs = ([re.sub(r"PID \d+ on \S+", "PID", repr(answer)) for answer in each] for each in (played, real))
    assert len(ours) == len(theirs) > 2, f"{len(ours)} answers are played, and {len(theirs)} are real"
    different = [f"played: {one}\nreal:   {other}" for one, other in zip(ours, theirs) if one != other]
    assert not different, "\n".join(different)
