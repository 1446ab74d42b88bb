"""One driver for all verbs that change something: a fault at a step, then the same command again."""

from __future__ import annotations

import contextlib
import functools
import math
import random
import re
import shlex
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.seed import SEED
from tests.sim import clusters, diagnosis, faults, invariants, recovery, remedies, silence, stories
from tests.sim.faults import CUT, ERROR, KILL, LINE, POWER, QUORUM
from tests.sim.tools import timers
from tests.sim.tools.corosync import Corosync
from tests.sim.violation import Violation

COMMAND = "command"
"""The fault that a colleague types another command."""

REPEATS = 2
"""How many equal steps in a row count, as in a loop that waits."""

FEW_POINTS = 5
"""Of one case, when it has its turn. They reach four fifths of the branches that all of its points add."""

MOST_POINTS = 600
"""Of one case, in the soak. An update has over 2,000, and each takes a second."""

PATIENCE_S = 900.0
"""Seconds in which what is left may still end by itself."""

tried = Counter()
"""The crash points that this process has tried, by fault."""


@dataclass(frozen=True, eq=False)
class Case:
    """A command, with the world in which it is typed and what it must achieve."""

    line: str
    is_done: Callable | None
    """Tells of a world whether the command has achieved its purpose; False before it. None where two commands meet."""
    world: Callable = clusters.three_nodes
    """Returns a new world at rest, from a function with ``clusters.stored``."""
    node: str = "n1"
    name: str = ""
    """What tells the case from others with the same line."""
    find_id: Callable | None = None
    """Returns what stands for the word ID in the line."""
    orders: dict = field(default_factory=dict)
    """What the command may do to guests, by name: END, STOP, REWIND, DROP of ``guests``."""
    leaves: tuple = ()
    """The beginnings of what ``invariants.find_leftovers`` may find afterwards."""
    again: Callable | None = None
    """Called with the world and the first result in place of the same command, where the manual has another way."""
    last_words: str = ""
    """What the command prints when it is finished, if the same command is a new order from then on."""
    is_detached: bool = False
    """Whether a fault may leave work undone after exit code 0: that of a service, or what the next start does too."""
    fails_with_two: bool = False
    """Whether its manual has the exit code 2 for a failure, and not for a refusal."""
    then: Callable | None = None
    """Called with the world when the case is done, and before the last checks: to switch its nodes on, for example."""
    spared: str = ""
    """A pattern of the points that are not tried, as the manual promises another outcome for them."""
    points: int = 60
    """A third of the crash points that ./dev test --all tries."""

    def __str__(self):
        return f"{self.line} ({self.name})" if self.name else self.line


@dataclass(frozen=True)
class Step:
    name: str
    node: str
    is_own: bool
    """Whether the command makes it, or a process that comes from it; else an agent or a service does."""
    is_new: bool
    """Whether anything has changed since the step before."""


@dataclass(frozen=True)
class Point:
    """A fault before the step with this number."""

    number: int
    step: Step
    kind: str
    node: str
    other: Case | None = None

    def __str__(self):
        fault = {KILL: KILL, ERROR: ERROR, LINE: LINE, COMMAND: f"kvmha {self.other} on {self.node}"}.get(self.kind)
        return f"{fault or f'{self.kind} of {self.node}'} at step {self.number} ({self.step.node}: {self.step.name})"


def list_words(case):
    return [case.find_id() if word == "ID" and case.find_id else word for word in shlex.split(case.line)]


def start(world, case, node=None):
    """Type the command of a case, and return its process."""
    for name, orders in case.orders.items():
        world.guests.allow(name, *orders)
    words = list_words(case)
    world.note(f"{node or case.node}# kvmha {shlex.join(words)}")
    return world.start(node or case.node, "kvmha", *words)


def finish(world, command):
    done = world.finish(command)
    world.note_end(done)
    return done


def _wait_for_round_time(world):
    """Let time pass until a full minute: runs that differ only in their times then ask Pacemaker the same."""
    world.sleep(math.ceil((world.clock + 1) / 60) * 60 - world.clock)
    world.wait_for_background()


def check_end(world, leaves=()):
    """Check what must hold when all faults have ended."""
    timers.resume(world)
    recovery.check(world)
    try:
        invariants.check_guests_run(world)
        invariants.check_nothing_left(world, leaves)
    except Violation:
        world.skip_time(PATIENCE_S)
        timers.wait_for_watch(world)
        invariants.check_guests_run(world)
        invariants.check_nothing_left(world, leaves)
    silence.check(world)
    world.settle()
    invariants.check_status(world)
    stories.begun[world] = world.changes


class Run:
    """One run of a case, with a fault at one point or without any."""

    def __init__(self, case, point=None):
        self.case = case
        self.point = point
        self.steps = []
        self.second = None
        self.world = case.world()
        self.world.events.clear()
        diagnosis.leave_out(self.world)
        self._changes = None

    def _on_step(self, process, name):
        world = self.world
        point = self.point
        self.steps.append(Step(name, process.node.name, process.origin is self.command, world.changes != self._changes))
        self._changes = world.changes
        if point is None or len(self.steps) != point.number:
            return False
        assert name == point.step.name, f"the simulation is not deterministic: {name} in place of {point}"
        world.note(f"FAULT: {point}")
        world.on_step = None
        if point.kind != COMMAND:
            return faults.inject(world, point.kind, world.nodes[point.node], self.command)
        self.second = start(world, point.other, point.node)
        # One that waits for the first command gets its turn afterwards.
        world.wait_until(lambda: not self.second.is_alive, 60.0)
        return False

    def run(self):
        """Raise Violation, with the story of the run, if an invariant does not hold."""
        try:
            self._run()
        except Violation as violation:
            violation.story = self.world.story()
            raise
        finally:
            self.world.close()
        return self

    def _run(self):
        world = self.world
        case = self.case
        point = self.point
        before = invariants.describe_state(world)
        # Such as a split brain, or a loss to accept: only this command can end them.
        awaiting_decision = recovery.list_troubles(world)
        up_before = remedies.list_nodes_up(world)
        world.on_step, self.command = self._on_step, start(world, case)
        done = finish(world, self.command)
        if done.rc == 2 and not (self.second or case.fails_with_two):
            has_lost_node = bool(world.guests.failed_nodes)
            invariants.check_unchanged(before, invariants.describe_state(world), has_lost_node=has_lost_node)
        if not self.second and not case.fails_with_two:
            remedies.check_refusal(world, case.node, done, up_before)
        if self.second:
            finish(world, self.second)
        world.settle()
        world.on_step = None
        if point is None and done.rc:
            raise Violation("the command works", f"exit {done.rc}: {done.out}{done.err}")
        if self.second or not case.is_done:
            check_end(world, case.leaves)
            self._check_remedies()
            return
        if world.guests.failed_nodes or (point and point.kind == LINE):
            self._check_failover()
            remedies.check_status(world, is_whole=False)
            _wait_for_round_time(world)
            faults.end_all(world)
        if case.last_words and case.last_words in done.out and case.is_done(world):
            done = done.replace(rc=0)
        if done.rc or (point and not case.is_done(world) and (world.guests.failed_nodes or case.is_detached)):
            if not awaiting_decision:
                recovery.check(world)
            self._check_remedies()
            _wait_for_round_time(world)
            done = case.again(world, done) if case.again else finish(world, start(world, case))
            world.settle()
        if not case.is_done(world) or done.rc not in (0, 2):
            raise Violation("the same command again ends it", f"exit {done.rc}: {done.err.strip() or done.out[-300:]}")
        if case.then:
            case.then(world)
        check_end(world, case.leaves)
        self._check_remedies()

    def _check_remedies(self):
        if remedies.is_checked and remedies.may_be_amiss(self.world):
            is_whole = recovery.is_whole(self.world)
            remedies.check_status(self.world, is_whole=is_whole, may_have_flaws=not _begins_well(self.case))

    def _check_failover(self):
        """Check that the guests do not wait for the lost node."""
        if any(not each.is_executing for each in invariants.find_qemus(self.world)):
            # A paused guest starts the timer's service.
            timers.wait_for_watch(self.world)
        invariants.check_guests_run(self.world)
        invariants.check_status(self.world)


@functools.cache
def _begins_well(case):
    with contextlib.closing(case.world()) as world:
        return remedies.is_well(world, case.node)


@functools.cache
def find_steps(case):
    """Return the steps of a run without faults, by number; of a loop that waits only the first rounds."""
    assert not (case.is_done and case.is_done(case.world())), f"{case}: is done before it is typed"
    steps = {}
    seen = Counter()
    for number, step in enumerate(Run(case).run().steps, 1):
        if step.is_new:
            seen.clear()
        seen[step.name, step.node] += 1
        if seen[step.name, step.node] <= REPEATS:
            steps[number] = step
    return steps


def find_points(case):
    """Return each fault at each step, but none that is bound to end as the one before it."""
    world = case.world()
    steps = find_steps(case)
    own = world.nodes[case.node]
    busy = {step.node for step in steps.values()}
    others = [name for name in world.nodes if name != case.node]
    others = [name for name in others if name in busy] or others[:1]
    has_majority = len(faults.find_cluster(own)) > 2 and own.part(Corosync).is_running
    has_line = not world.is_line_cut and any(node.is_up and node.site != own.site for node in world.nodes.values())
    points = []
    is_new = False
    for number, step in steps.items():
        is_new |= step.is_new
        chosen = [(POWER, case.node)] if step.is_new else []
        if step.is_own:
            chosen += [(ERROR, step.node), *[(KILL, case.node)] * is_new]
            is_new = False
        # The command goes on after these, so that it matters what it has already seen.
        chosen += [(POWER, name) for name in others] + [(CUT, case.node)] + [(QUORUM, case.node)] * has_majority
        chosen += [(LINE, case.node)] * has_line
        points += [Point(number, step, kind, node) for kind, node in chosen]
    return [point for point in points if not (case.spared and re.search(case.spared, str(point)))]


def choose_points(case, count=FEW_POINTS):
    """Return the points that the seed chooses: as many of each fault, most of them after a change."""
    points = find_points(case)
    chance = random.Random(f"{case} {SEED}")
    rank = {}
    for kind in dict.fromkeys(point.kind for point in points):
        same = [point for point in points if point.kind == kind]
        same.sort(key=lambda point: chance.random() * (1 if point.step.is_new else 3))
        rank |= {point: index + chance.random() for index, point in enumerate(same)}
    return sorted(sorted(points, key=rank.get)[:count], key=lambda point: point.number)


def find_meetings(case, other):
    """Return the points at which a second command meets a new state of the first."""
    steps = ((number, step) for number, step in find_steps(case).items() if step.is_new and step.is_own)
    return [Point(number, step, COMMAND, other.node, other) for number, step in steps]


def try_points(case, points):
    """Try points, and return the stories of the violations."""
    stories = {}
    for point in points:
        tried[point.kind] += 1
        try:
            Run(case, point).run()
        except Violation as violation:
            text = f"{point} => {violation}"
            stories.setdefault(violation.invariant, []).append((text, violation.story))
    return [
        "\n".join([text[:400] for text, _story in same] + ["The story of the first:", same[0][0], same[0][1]])
        for same in stories.values()
    ]
