"""A random walk of commands and faults on one cluster. The same seed gives the same walk."""

from __future__ import annotations

import random
import shlex
import signal

from kvmha.tools.domain.disks import parse_lasting_disks
from tests.sim import clusters, driver, faults, invariants, pace, pair, recovery, remedies
from tests.sim.faults import (
    CUT,
    ERROR,
    FULL_VAR,
    KILL,
    LATE_SHARE,
    MAINS,
    NETWORK_RESTART,
    NO_UPLINK,
    POWER,
    QUORUM,
    REPLICATION,
    UPLINK,
)
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.tools import qemu
from tests.sim.tools.libvirt_migration import Outgoing
from tests.sim.violation import Violation

FOR_ANY = (
    ("guest set {guest} priority={number}",),
    ("guest undo {guest}", DROP),
    ("guest clone {guest} {new}",),
    ("drain {node}",),
    ("balance",),
    ("disk add {guest} 16M pool={pool}",),
    ("disk grow {guest} {target} +16M",),
    ("disk move {guest} {target} {pool}",),
    ("disk move {guest} {target} {pool}",),
    ("disk remove {guest} {target}", DROP),
    ("pool prune",),
    ("backup run {guest}",),
    ("snapshot create {guest}",),
)
"""Commands, each with what it may do to its guest."""

FOR_RUNNING = (
    *FOR_ANY,
    ("guest restart {guest}", END),
    *[("guest stop {guest}", STOP), ("migrate {guest} {node}",)] * 3,
)

FOR_STOPPED = (
    *FOR_ANY,
    ("guest rename {guest} {new}",),
    ("guest remove {guest}", STOP),
    ("snapshot restore {guest} --confirm {guest}", END, REWIND),
    *[("backup restore {guest} --confirm {guest}", REWIND)] * 2,
    *[("guest start {guest}",)] * 5,
)

FAULTS = (None, None, None, KILL, KILL, ERROR, ERROR, POWER, POWER, CUT, QUORUM, driver.COMMAND)

LASTING = (MAINS, UPLINK, FULL_VAR)
"""Each ends after one of the times below, whatever the command does: it may be waiting for that."""

REBOOT = "reboot"
STUCK_REBOOT = "reboot while no guest can migrate"
ABORT = "migration aborted"

EVENTS = (REBOOT, STUCK_REBOOT, faults.MIGRATION_PORTS, ABORT, faults.PANIC, faults.UNKNOWN_DOMAIN)
"""What ordinary work on a host brings."""

LASTING_S = (25.0, 150.0, 400.0)

SLOW_SHARE = 0.25
"""The chance of each time in ``pace.REAL`` to hold until the next end of all faults, and of a week's absence."""


@clusters.stored
def backed_up_guests():
    world = clusters.three_nodes()
    world.kvmha("n1", "backup run web1", rc=0)
    world.kvmha("n2", "backup run db1", rc=0)
    world.settle()
    return world


class BaseWalk:
    """Moves, and now and then the end of all faults."""

    def run(self):
        """Return the violation that the walk meets, or None."""
        try:
            for _ in range(self.length):
                self._make_move()
                if self._is_end_due():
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


class Walk(BaseWalk):
    """On three nodes with NFS."""

    build = staticmethod(backed_up_guests)
    pools = ("one", "two")
    faults = (*FAULTS, *LASTING)
    events = (*EVENTS, LATE_SHARE)
    lacks = ()
    """The verbs for which the cluster is not set up."""

    def __init__(self, seed, length=12, kinds=()):
        self.kinds = kinds or (*self.faults, *self.events)
        self.seed = seed
        self.length = length
        self.chance = random.Random(seed)
        self.world = self.build()
        self.unfinished = []
        self.lines = []
        self._number = 0
        self._guest = None
        self._is_lasting = False
        self._begin_round()

    def _begin_round(self):
        """Draw what is slow."""
        names = [name for name in pace.REAL if self.chance.random() < SLOW_SHARE]
        pace.speed_up(self.world)
        pace.slow_down(self.world, *names)
        self.lines.append(f"slow: {', '.join(names) or 'nothing'}")

    def _is_end_due(self):
        return self.chance.random() < 0.4

    def _choose_node(self):
        return self.chance.choice([node for node in self.world.nodes.values() if node.is_up and not node.is_cut_off])

    def _choose_command(self, guest=None):
        """Return a command line that fits the state of its guest as a rule, and allow what it orders."""
        partitions = invariants.find_partitions(self.world)
        choose = self.chance.choice
        guests = invariants.defined_guests(partitions[0]) if partitions else ()
        guest = self._guest = guest or (choose(guests) if guests else self._guest)
        is_for_running = (guest.name in invariants.find_places(self.world)) == (self.chance.random() < 0.9)
        commands = FOR_RUNNING if is_for_running else FOR_STOPPED
        line, *orders = choose([command for command in commands if not command[0].startswith(self.lacks)])
        self.world.guests.allow(guest.name, *orders)
        self._number += 1
        targets = sorted(parse_lasting_disks(guest.xml))
        return line.format(
            guest=guest.name, target=choose([*targets, targets[-1]]), new=f"vm{self._number}", number=self._number,
            node=choose(sorted(self.world.nodes)), pool=choose(self.pools),
        )  # fmt: skip

    def _choose_command_for_event(self):
        """Return the migration or the start without which the event would meet nothing, if it needs one."""
        name = self._guest.name
        place = invariants.find_places(self.world).get(name)
        if place and self._fault in (ABORT, faults.MIGRATION_PORTS):
            target = self.chance.choice(sorted(self.world.nodes.keys() - {place}))
            return self.chance.choice((f"migrate {name} {target}", f"drain {place}"))
        if place and self._fault == LATE_SHARE:
            self.world.guests.allow(name, END)
            return f"guest restart {name}"
        return ""

    def _type(self, line, indent=""):
        node = self._choose_node().name
        place = invariants.find_places(self.world).get(self._guest.name)
        # Some commands work only on the node of their guest.
        node = place if place and self.chance.random() < 0.6 else node
        self.lines.append(f"{indent}{node}# kvmha {line}")
        self.world.note(self.lines[-1])
        process = self.world.start(node, "kvmha", *shlex.split(line))
        process.line = line
        process.place = len(self.lines) - 1
        return process

    def _finish(self, process):
        done = driver.finish(self.world, process)
        self.lines[process.place] += f"   -> {'killed' if done.rc < 0 else f'exit {done.rc}'}"
        if done.rc not in (0, 2):
            self.unfinished.append(process.line)
        return done

    def _make_move(self):
        """Type a command, with a fault or a second command at one of its first hundred steps, or with neither."""
        world = self.world
        if not any(node.is_up and not node.is_cut_off for node in world.nodes.values()):
            self._end_faults()
        line = self._choose_command()
        self._fault = self.chance.choice(self.kinds)
        line = self._choose_command_for_event() or line
        self._countdown = int(2 ** self.chance.uniform(1, 6.5))
        self._has_struck = False
        before = invariants.describe_state(world)
        was_whole = not world.guests.failed_nodes
        up_before = remedies.list_nodes_up(world)
        world.on_step, self._commands = self._on_step if self._fault else None, [self._type(line)]
        done = self._finish(self._commands[0])
        if len(self._commands) == 1:
            remedies.check_refusal(world, self._commands[0].node.name, done, up_before)
        if done.rc == 2:
            if was_whole and not self._has_struck:
                invariants.check_unchanged(before, invariants.describe_state(world), has_lost_node=False)
            else:
                self.unfinished.append(line)
        for second in self._commands[1:]:
            self._finish(second)
        world.wait_until(lambda: self._has_struck or world.is_at_rest(), 3600.0)
        if self._has_struck:
            remedies.check_status(world, is_whole=False)
        world.settle()
        world.on_step = None
        if self._has_struck and self._fault in (*LASTING, REPLICATION, *self.events):
            world.wait_until(lambda: not self._is_lasting)
            world.settle()

    def _on_step(self, process, name):
        world = self.world
        kind = self._fault
        command = self._commands[0]
        hits_node = kind not in (KILL, ERROR, driver.COMMAND)
        self._countdown -= 1
        if self._countdown > 0 or not (hits_node or process.origin is command):
            return False
        if not self._can_happen(kind):
            return False
        world.on_step = None
        self._has_struck = True
        node = self._choose_node() if kind in (POWER, *LASTING, *self.events) else command.node
        if kind in (ABORT, faults.MIGRATION_PORTS, LATE_SHARE):
            node = world.nodes.get(invariants.find_places(world).get(self._guest.name), node)
        self.lines.append(f"    at {process.node.name}: {name[:70]}: {kind}{f' of {node.name}' * hits_node}")
        world.note(f"FAULT {self.lines[-1].strip()}")
        driver.tried[kind] += 1
        if kind in (*LASTING, REPLICATION, *self.events) and kind not in (REBOOT, ABORT, NETWORK_RESTART):
            seconds = self.chance.choice(LASTING_S)
            self.lines[-1] += f", for {seconds:.0f} s"
            self._is_lasting = True
            world.after(seconds, self._end_lasting_fault, kind, node)
        if kind in self.events:
            self._begin_event(kind, node, command)
            return False
        if kind != driver.COMMAND:
            return faults.inject(world, kind, node, command)
        second = self._type(self._choose_command(self._guest), "    ")
        self._commands.append(second)
        world.wait_until(lambda: not second.is_alive, self.chance.choice((0.5, 60.0)))
        return False

    def _can_happen(self, kind):
        if kind in (REBOOT, STUCK_REBOOT):
            # Nobody reboots one of the last hosts.
            return recovery.is_whole(self.world) and not self._list_drained()
        return kind != ABORT or bool(self._find_migrating())

    def _find_migrating(self):
        return next((each for each in invariants.find_qemus(self.world) if isinstance(each.job, Outgoing)), None)

    def _begin_event(self, kind, node, command):
        world = self.world
        if kind in (REBOOT, STUCK_REBOOT):
            # A command may have tied its guest to the host.
            world.guests.allow(self._guest.name, END)
            world.start(node.name, "systemctl", "reboot")
            if kind == STUCK_REBOOT:
                faults.inject(world, faults.MIGRATION_PORTS, node)
            for each in qemu.running(node):
                if kind == STUCK_REBOOT or invariants.migrates_too_slowly(each):
                    world.guests.allow(each.name, END)
        elif kind == ABORT and command.is_alive and self.chance.random() < 0.5:
            self.lines[-1] += ", by Ctrl-C"
            command.send_signal(signal.SIGINT)
        elif kind == ABORT:
            guest = self._find_migrating()
            world.start(guest.node.name, "virsh", "domjobabort", guest.name)
        elif kind == LATE_SHARE:
            for each in self.chance.choice(([node], list(world.nodes.values()))):
                faults.inject(world, kind, each)
        else:
            faults.inject(world, kind, node)

    def _list_drained(self):
        leftovers = invariants.find_leftovers(self.world)
        return [name.rpartition(" ")[2] for name in leftovers if name.startswith("standby")]

    def _end_lasting_fault(self, kind, node):
        """A host without mains is confirmed to be off, or its controller answers again; it stays off."""
        if self.world.is_trial:
            return
        self._is_lasting = False
        self.world.part(recovery.Countdown).restart()
        others = [each for each in self.world.nodes.values() if each is not node]
        are_others_well = all(each.is_up and not each.is_cut_off for each in others)
        if kind == REPLICATION:
            self.world.cut_path("drbd", False)
        elif kind == MAINS and are_others_well and self.chance.random() < 0.7:
            self._type(f"cluster start --without {node.name} --confirm {node.name}", "    ")
        else:
            faults.repair_hosts(self.world)

    def _type_each(self, lines, indent=""):
        """Type commands one after the other, and return those that are refused."""
        refused = []
        for line in lines:
            if self._finish(self._type(line, indent)).rc == 2:
                refused.append(line)
            self.world.settle()
        return refused

    def _end_faults(self):
        """Bring the nodes back, type the interrupted commands again, and check what must hold then."""
        world = self.world
        if world.guests.failed_nodes:
            if not world.threads and self.chance.random() < SLOW_SHARE:
                self.lines.append("a week passes")
                world.skip_time(faults.WEEK_S)
            self.lines.append(f"back: {', '.join(sorted(world.guests.failed_nodes))}")
        faults.end_all(world)
        if not all(node.has_power for node in world.nodes.values()):
            # A drained node that is fenced as it returns stays off, until a person switches it on.
            faults.end_all(world)
        remedies.check_status(world, is_whole=True)
        undrains = [f"undrain {name}" for name in self._list_drained()]
        refused = self._type_each(tuple(self.unfinished), "again: ")
        self._type_each(undrains)
        if undrains:
            # A drained node refuses what needs its replicas.
            self._type_each(refused, "again: ")
        self.unfinished = []
        driver.check_end(world, leaves=("standby",))
        # A disk that has left the definition may stay in the guest until its next start.
        guests = invariants.defined_guests(invariants.find_partitions(world)[0])
        targets = {guest.uuid: parse_lasting_disks(guest.xml).keys() for guest in guests}
        running = invariants.find_qemus(world)
        world.guests.end_orders([each for each in running if each.read_disks().keys() == targets.get(each.uuid)])
        self._begin_round()


class PairWalk(Walk):
    """On the pair with DRBD, with two guests on each host."""

    build = staticmethod(pair.busy_pair)
    pools = ("fast", "slow")
    faults = (*(kind for kind in Walk.faults if kind != QUORUM), MAINS, REPLICATION)
    events = (*EVENTS, NETWORK_RESTART, NO_UPLINK)
    lacks = ("backup",)

    def __init__(self, seed, length=6, kinds=()):
        super().__init__(seed, length, kinds)
