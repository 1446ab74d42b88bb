"""Faults at each step of the agent and of libvirt's hook, while a guest with two DRBD disks starts, stops or migrates.

python -m tests.sim.held_roles SCENE [STEP FAULT] prints the steps of a scene, or the story of one crash point.
"""

from __future__ import annotations

import functools
import random
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from kvmha import DUAL_PRIMARY_MARKS, HELD_ROLE_PREFIX
from kvmha.policy.drbd.dual_primary_rules import PROMOTION_WAIT_S
from kvmha.resources.drbd import held_mark
from tests.seed import SEED
from tests.sim import clusters, diagnosis, driver, faults, invariants, recovery, silence
from tests.sim.guests import END, STOP, own_records
from tests.sim.pair import IMAGE, NODES, pair, replica
from tests.sim.tools import libvirt_hooks
from tests.sim.tools.drbd_metadata import SPLIT_BRAIN
from tests.sim.tools.drbd_replica import PRIMARY, UP_TO_DATE
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.violation import Violation

DISKS = {"vda": "web1-vda", "vdb": "web1-vdb"}

KILL = faults.KILL
ERROR = faults.ERROR
REPLICATION = "replication cut"

# The link is back just after DRBD has missed it, and before all monitors have run.
SHORT_CUT = "short replication cut"
SHORT_CUT_S = 11.0

CUTS = (REPLICATION, SHORT_CUT)

OF_NODES = {"n1 off": (faults.POWER, "n1"), "n2 off": (faults.POWER, "n2"), "links cut": (faults.CUT, "n1")}

MONITORS_S = 45.0
"""Seconds in which the monitors of both nodes have seen what the other's has done."""

# ------------------------------------------------------------------ invariants


def check_roles(world):
    """Check that whichever replica takes writes has all flushed records, and is marked as held."""
    flushed = next(iter(world.guests.by_uuid.values())).disks
    for target, name in DISKS.items():
        sides = [side for node in NODES if (side := replica(world, node, name)) and side.role == PRIMARY]
        writers = [side for side in sides if not side.is_waiting]
        if len(writers) > 1 and not writers[0].reaches_peer:
            raise Violation("no split brain", f"{name} takes writes on both nodes, which are not connected")
        for side in writers:
            if own_records(side.records) != flushed[target]:
                raise Violation("no promotion over newer data", f"{name} is promoted on {side.node.name}")
        for side in sides:
            if not held_mark.is_marked(side.node.host, name):
                raise Violation("a promoted replica is marked", f"{name} on {side.node.name}")


def find_primaries(world):
    """Return the nodes on which each disk is promoted."""
    return {
        name: [node for node in NODES if (side := replica(world, node, name)) and side.role == PRIMARY]
        for name in DISKS.values()
    }


def find_web1(world):
    return [each for each in invariants.find_qemus(world) if each.name == "web1"]


def check_rest(world):
    """Check that the disks are in step, and promoted just where the guest runs; and that no more is allowed."""
    places = [each.node.name for each in find_web1(world)]
    if any(SPLIT_BRAIN in text for _time, text in world.events):
        raise Violation("no split brain", "DRBD has met one")
    if len(places) > 1 or any(nodes != places for nodes in find_primaries(world).values()):
        raise Violation("the roles follow the guest", f"QEMU on {places}, and promoted: {find_primaries(world)}")
    for node in world.nodes.values():
        for name in DISKS.values():
            side = replica(world, node.name, name)
            told = node.part(Pacemaker).private_attributes
            if not (side and side.reaches_peer and side.disk == UP_TO_DATE and side.records == side.peer.records):
                raise Violation("the replicas meet again", f"{name} on {node.name}: {side and side.connection}")
            if side.net["allow-two-primaries"] != "no" or node.host.list_names(DUAL_PRIMARY_MARKS):
                raise Violation("no permission for two primaries", f"{name} on {node.name}")
            mark = (held_mark.is_marked(node.host, name), told.get(HELD_ROLE_PREFIX + name) or None)
            if mark != ((True, held_mark.PROMOTED) if node.name in places else (False, None)):
                raise Violation("the marks follow the roles", f"{name} on {node.name}: {mark}")


def come_to_rest(world):
    world.settle()
    world.sleep(MONITORS_S)
    world.settle()
    if any(node.host.list_names(DUAL_PRIMARY_MARKS) for node in world.nodes.values()):
        # A target that was not connected at the end of its migration keeps its mark for so long.
        world.sleep(PROMOTION_WAIT_S)
        world.settle()
    check_rest(world)


# ---------------------------------------------------------------------- scenes


@clusters.stored
def running():
    """Return the pair whose guest holds its disks; the roles are checked after each step."""
    world = pair()
    world.watchers = [*world.watchers, check_roles]
    world.events.clear()
    return world


@clusters.stored
def with_bystanders():
    """Return that pair with one more guest on each host."""
    world = running()
    for name, node in (("db1", "n1"), ("mail", "n2")):
        world.kvmha(
            "n1", f"guest create {name} memory=512M vcpu=1 disk=8M network=none image={IMAGE} prefers={node}", rc=0
        )
    clusters.age(world)
    assert invariants.find_places(world) == {"web1": "n1", "db1": "n1", "mail": "n2"}
    world.events.clear()
    return world


@clusters.stored
def stopped(build=running):
    world = build()
    world.guests.allow("web1", END, STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    world.settle()
    world.guests.orders.clear()
    return world


@dataclass(frozen=True)
class Scene:
    line: str
    world: Callable
    place: str
    """Where the guest runs afterwards, without a fault."""
    fails_at: str = ""
    """The end of the name of a step that fails in any case."""
    orders: tuple = ()


SCENES = {
    "start": Scene("guest start web1", functools.partial(stopped, with_bystanders), "n1"),
    "stop": Scene("guest stop web1", with_bystanders, "", orders=(END, STOP)),
    "migration": Scene("migrate web1 n2", with_bystanders, "n2"),
    "failure": Scene("migrate web1 n2", with_bystanders, "n1", fails_at="memory 2 of 2"),
}


def _is_ours(process):
    action = getattr(process.origin, "action", None)
    is_agent = action is not None and action.resource == "web1" and action.task != "monitor"
    return is_agent or process.origin.argv[0] == libvirt_hooks.HANDLER


class Run:
    """A scene with a fault before the step of that number, or without any."""

    def __init__(self, name, number=0, fault=""):
        self.scene = SCENES[name]
        self.number = number
        self.fault = fault
        self.world = self.scene.world()
        diagnosis.leave_out(self.world)
        self.steps = []
        self._changes = None
        self._may_restart = False

    def _on_step(self, process, name):
        world = self.world
        fails = bool(self.scene.fails_at) and name.endswith(self.scene.fails_at)
        if not _is_ours(process):
            return False
        self.steps.append(driver.Step(name, process.node.name, True, world.changes != self._changes))
        self._changes = world.changes
        if len(self.steps) != self.number:
            return fails
        world.note(f"FAULT: {self.fault} at {process.node.name}: {name}")
        if self.fault in OF_NODES:
            kind, node = OF_NODES[self.fault]
            faults.inject(world, kind, world.nodes[node], None)
        elif self.fault in CUTS:
            world.cut_path("drbd")
            if self.fault == SHORT_CUT:
                world.after(SHORT_CUT_S, world.cut_path, "drbd", False)
        elif self.fault == KILL:
            process.origin.end()
        self._excuse(process)
        return fails or self.fault == ERROR

    def _excuse(self, process):
        """Allow a restart after a failed action, but for a migration whose guest has not been handed over."""
        action = getattr(process.origin, "action", None)
        guests = self.world.guests
        source = [each for each in find_web1(self.world) if each.node.name == "n1"]
        is_before_hand_over = any(each.is_executing for each in source) and not any(
            step.name.endswith("memory 2 of 2") for step in self.steps[:-1]
        )
        stays = self.scene.line.startswith("migrate") and (is_before_hand_over or self.scene.fails_at)
        if not (stays or self.fault in CUTS):
            guests.allow("web1", END)
        if self.fault in (KILL, ERROR) and action is not None and action.task == "stop":
            # Only a fencing ends a stop that has failed.
            invariants.excuse(self.world, process.node)

    def run(self):
        """Raise Violation, with the story of the run, if an invariant does not hold."""
        try:
            self._run()
        except Violation as violation:
            violation.story = self.world.story(70)
            raise
        finally:
            self.world.close()
        return self

    def _run(self):
        world = self.world
        scene = self.scene
        world.guests.allow("web1", *scene.orders)
        world.on_step = self._on_step
        world.kvmha("n1", scene.line)
        world.settle()
        world.on_step = None
        if self.fault in OF_NODES:
            invariants.check_guests_run(world)
        if world.cut_paths:
            world.cut_path("drbd", False)
        faults.end_all(world)
        recovery.check(world)
        come_to_rest(world)
        invariants.check_guests_run(world)
        silence.check(world)
        if not self.fault and invariants.find_places(world).get("web1", "") != scene.place:
            raise Violation("the command works", f"{invariants.find_places(world)}")


@functools.cache
def find_points(name):
    """Return each fault at each step, as number and fault; of a loop that waits only the first rounds."""
    points = []
    seen = Counter()
    steps = Run(name).run().steps
    fails_at = SCENES[name].fails_at
    # Up to there a migration that fails is like any other.
    first = next((index for index, step in enumerate(steps) if fails_at and step.name.endswith(fails_at)), 0)
    for number, step in list(enumerate(steps, 1))[first:]:
        if step.is_new:
            seen.clear()
        seen[step.name, step.node] += 1
        kinds = [KILL, *OF_NODES, *CUTS] * step.is_new + [ERROR] * (seen[step.name, step.node] == 1)
        points += [(number, kind) for kind in kinds]
    return points


def choose_points(name, count):
    """Return as many points of each fault."""
    points = find_points(name)
    shuffled = random.Random(f"{name} {SEED}").sample(points, len(points))
    same = ([point for point in shuffled if point[1] == kind] for kind in (KILL, ERROR, *CUTS, *OF_NODES))
    return sorted(point for each in same for point in each[:count])


def try_points(name, points):
    """Return the stories of the violations, one for each invariant."""
    stories = {}
    for number, fault in points:
        driver.tried[OF_NODES.get(fault, (fault,))[0]] += 1
        try:
            Run(name, number, fault).run()
        except Violation as violation:
            stories.setdefault(violation.invariant, [violation.story]).append(f"{number} {fault} => {violation}"[:300])
    return ["\n".join([*lines[1:], "The story of the first:", lines[0]]) for lines in stories.values()]


if __name__ == "__main__":
    from tests.sim import held_roles

    scene, *point = sys.argv[1:]
    run = held_roles.Run(scene, *((int(point[0]), point[1]) if point else ()))
    try:
        run.run()
    except Violation as found:
        run.world.note(str(found))
    lines = (f"{number:3} {'*' * step.is_new:1} {step.node}: {step.name}" for number, step in enumerate(run.steps, 1))
    print(run.world.story(200) if point else "\n".join([*lines, run.world.story()]))
