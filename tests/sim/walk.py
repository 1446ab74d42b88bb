"""A random walk of commands and faults on one cluster. The same seed gives the same walk."""

from __future__ import annotations

import random
import re
import shlex

from kvmha.tools.domain.disks import parse_lasting_disks
from tests.sim import clusters, driver, faults, invariants
from tests.sim.faults import CUT, ERROR, KILL, POWER, QUORUM
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.violation import Violation

COMMANDS = (
    ("guest stop {guest}", STOP),
    ("guest start {guest}",),
    ("guest start {guest}",),
    ("guest restart {guest}", END),
    ("guest set {guest} priority={number}",),
    ("guest clone {guest} {new}",),
    ("guest rename {guest} {new}",),
    ("guest remove {guest} --confirm {guest}", STOP),
    ("migrate {guest} {node}",),
    ("migrate {guest} {node}",),
    ("drain {node}",),
    ("undrain {node}",),
    ("balance",),
    ("disk add {guest} 16M pool={pool}",),
    ("disk grow {guest} {target} +16M",),
    ("disk move {guest} {target} {pool}",),
    ("disk move {guest} {target} {pool}",),
    ("disk remove {guest} {target}", DROP),
    ("pool prune",),
    ("backup run {guest}",),
    ("backup restore {guest} --confirm {guest}", REWIND),
    ("snapshot create {guest}",),
)
"""Each with what it may do to its guest."""

FAULTS = (None, None, None, KILL, KILL, ERROR, ERROR, POWER, POWER, CUT, QUORUM, driver.COMMAND)

KNOWN = ()


class Walk:
    def __init__(self, seed, length=12):
        self.seed, self.length, self.chance = seed, length, random.Random(seed)
        self.world, self.unfinished, self.lines, self._names = clusters.three_nodes(), [], [], 0
        self.world.events.clear()

    def run(self):
        """Return the violation that the walk meets, or None."""
        try:
            for _ in range(self.length):
                self._make_move()
                if self.chance.random() < 0.4:
                    self._end_faults()
            self._end_faults()
        except Violation as violation:
            return violation
        finally:
            self.world.close()
        return None

    def story(self, violation):
        """Return commands, faults and their ends, and the cluster's last events."""
        told = [f"./dev test --seed {self.seed}", *self.lines, f"VIOLATION: {violation}"]
        return "\n".join([*told, "The last events:", self.world.story(12)])

    def find_known(self, violation):
        text = "\n".join([*self.lines, f"=> {violation}"])
        return next((known for known in KNOWN if re.search(known.pattern, text, re.DOTALL)), None)

    def _choose_node(self):
        return self.chance.choice([node for node in self.world.nodes.values() if node.is_up and not node.is_cut_off])

    def _choose_command(self, guest=None):
        """Return a command line and its guest, and allow what the command orders."""
        partitions, choose = invariants.find_partitions(self.world), self.chance.choice
        guests = invariants.defined_guests(partitions[0]) if partitions else ()
        line, *orders = choose(
            COMMANDS if len(guests) > 1 else [each for each in COMMANDS if "remove {guest} -" not in each[0]]
        )
        guest = guest or (choose(guests) if guests else None)
        self._names += 1
        name, targets = (guest.name, sorted(parse_lasting_disks(guest.xml))) if guest else ("web1", ["vda"])
        self.world.guests.allow(name, *orders)
        return line.format(
            guest=name, target=choose(targets), new=f"vm{self._names}", node=choose(sorted(self.world.nodes)),
            pool=choose(("one", "two")), number=self._names,
        ), guest  # fmt: skip

    def _type(self, line, indent=""):
        node = self._choose_node().name
        self.lines.append(f"{indent}{node}# kvmha {line}")
        self.world.note(self.lines[-1])
        process = self.world.start(node, "kvmha", *shlex.split(line))
        process.line, process.place = line, len(self.lines) - 1
        return process

    def _finish(self, process):
        done = driver.finish(self.world, process)
        self.lines[process.place] += f"   -> {'killed' if done.rc < 0 else f'exit {done.rc}'}"
        if done.rc not in (0, 2):
            self.unfinished.append(process.line)
        return done

    def _make_move(self):
        world = self.world
        if not any(node.is_up and not node.is_cut_off for node in world.nodes.values()):
            self._end_faults()
        (line, guest), kind = self._choose_command(), self.chance.choice(FAULTS)
        countdown, commands = [int(2 ** self.chance.uniform(1, 6.5))], []

        def on_step(process, name):
            countdown[0] -= 1
            if countdown[0] > 0 or (kind in (KILL, ERROR, driver.COMMAND) and process.origin is not commands[0]):
                return False
            world.on_step = None
            node = self._choose_node() if kind == POWER else commands[0].node
            self.lines.append(
                f"    at {process.node.name}: {name[:70]}: {kind}{'' if kind in (KILL, ERROR, driver.COMMAND) else f' of {node.name}'}"
            )
            driver.tried[kind] += 1
            if kind != driver.COMMAND:
                world.note(f"FAULT: {self.lines[-1].strip()}")
                return faults.inject(world, kind, node, commands[0])
            commands.append(self._type(self._choose_command(guest)[0], "    "))
            world.wait_until(lambda: not commands[1].is_alive, self.chance.choice((0.5, 60.0)))
            return False

        before, was_whole = invariants.describe_state(world), not world.guests.failed_nodes
        world.on_step = on_step if kind else None
        commands.append(self._type(line))
        done = self._finish(commands[0])
        if done.rc == 2 and len(commands) == 1 and was_whole and world.on_step is (on_step if kind else None):
            invariants.check_unchanged(before, invariants.describe_state(world), has_lost_node=False)
        elif done.rc == 2:
            self.unfinished.append(line)
        for second in commands[1:]:
            self._finish(second)
        world.settle()
        world.on_step = None

    def _end_faults(self):
        """Bring the nodes back, type the interrupted commands again, and check what must hold then."""
        world = self.world
        if world.guests.failed_nodes:
            self.lines.append(f"back: {', '.join(sorted(world.guests.failed_nodes))}")
        faults.end_all(world)
        lines, self.unfinished = self.unfinished, []
        drained = [name.rpartition(" ")[2] for name in invariants.find_leftovers(world) if name.startswith("standby")]
        for line in (*lines, *(f"undrain {name}" for name in drained or ())):
            self._finish(self._type(line, "again: " if line in lines else ""))
            world.settle()
        self.unfinished = []
        driver.check_end(world, leaves=("standby",))
        world.guests.end_orders(invariants.find_qemus(world))
