"""Two commands at once: the second is typed in each state that the first passes through, on two nodes.

Most meetings end with a refusal, which changes nothing. So one run of the first command takes all second ones in turn,
and ends each that gets as far as a change. Only those get a run of their own, with all invariants.
"""

from __future__ import annotations

import json
import re
from collections import Counter

from kvmha.store.files import OWN_CLAIMS
from tests.sim import driver, invariants
from tests.sim.driver import COMMAND, Point

GUEST = "db1"

REFUSED = "refused command"

BOOKKEEPING = re.compile(r"/kvmha/tasks/|/run/kvmha/claims|kvmha-claims|/run/kvmha/ssh/")

PUBLISHES = re.compile(r"attrd_updater .*kvmha-claims --update")

CHANGES = re.compile("cibadmin --patch|--name standby")
"""What a command may change without a claim on the guest, as the drain of a node that it has left."""

PATIENCE_S = 0.5
"""So long a refusal takes at most. A command that waits for longer gets a run of its own."""


def find_moments(case):
    """Return the command's steps after a change, by number, each with how often it has made that step before.

    Of the frame's own steps only that counts before which the node has the claim, and the cluster does not.
    """
    moments = {}
    seen = Counter()
    is_new = False
    is_claimed = False
    for number, step in enumerate(driver.Run(case).run().steps, 1):
        is_new |= step.is_new
        if step.is_own:
            is_first_claim = not is_claimed and bool(PUBLISHES.search(step.name))
            if is_first_claim or (is_new and not BOOKKEEPING.search(step.name)):
                moments[number] = (step, seen[step.name])
                is_new = False
            seen[step.name] += 1
            is_claimed |= is_first_claim
    return moments


def find_unrefused(case, others, nodes):
    """Return the meetings in which the second command is not refused at once. Raises Violation."""
    for find_id in {other.find_id for other in others} - {None}:
        # It may need a world of its own, which cannot run within another; it keeps its answer.
        find_id()
    moments = find_moments(case)
    refused = set()
    numbers = {(step.name, count): number for number, (step, count) in moments.items()}
    world = case.world()
    seen = Counter()

    def on_step(process, name):
        if process.origin is command:
            number = numbers.get((name, seen[name]))
            seen[name] += 1
            if number is not None:
                try:
                    refused.update((number, *each) for each in _find_refused(world, others, nodes, name))
                except Exception as failure:
                    world.fail(failure)
                world.on_step = on_step
        return False

    try:
        world.on_step, command = on_step, driver.start(world, case)
        done = driver.finish(world, command)
        world.settle()
    finally:
        world.close()
    assert done.rc == 0, f"kvmha {case} fails among commands that are refused: {done.err}"
    driver.tried[REFUSED] += len(refused)
    return [
        Point(number, step, COMMAND, node, other)
        for number, (step, _count) in moments.items()
        for other in others
        for node in nodes
        if (number, other, node) not in refused
    ]


def _find_refused(world, others, nodes, step):
    before = invariants.describe_state(world)
    steps_of_others = []
    # Until the cluster has the claim, another node cannot know it.
    for node in [node for node in nodes if node == world.process.node.name or not PUBLISHES.search(step)]:
        yield from ((other, node) for other in others if _is_refused(world, other, node, steps_of_others))
    # An agent may be carrying out an order of the first command.
    if not steps_of_others:
        invariants.check_unchanged(before, invariants.describe_state(world), has_lost_node=False)


def _is_refused(world, other, node, steps_of_others):
    second = driver.start(world, other, node)

    def end_all():
        for each in world.nodes.values():
            for process in [process for process in each.processes.values() if process.origin is second]:
                process.end()

    def end_before_change(process, name):
        if process.origin is not second:
            steps_of_others.append(name)
        elif CHANGES.search(name) or _has_claim(process):
            end_all()

    world.on_step = end_before_change
    world.wait_until(lambda: not second.is_alive, PATIENCE_S)
    end_all()
    # A backup that is not made ends with 1, whatever the reason.
    return second.rc == 2 or (second.rc == 1 and ": another command " in second.err.text())


def _has_claim(process):
    """Tell whether a process has claimed the guest, and so is not refused."""
    file = process.node.files.find(OWN_CLAIMS.path)
    held = json.loads(file.content)["claims"] if file else ()
    return any(claim["pid"] == process.pid and GUEST in claim["guests"] for claim in held)
