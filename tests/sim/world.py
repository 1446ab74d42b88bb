"""A simulated world: nodes, one clock, and the turn of their processes. The same calls give the same story."""

from __future__ import annotations

import contextlib
import gc
import hashlib
import heapq
import math
import os
import pickle
import shlex
import sys

import greenlet

from kvmha.host import Completed
from tests.sim import programs, system_calls
from tests.sim.bystanders import Bystanders
from tests.sim.files import Volume
from tests.sim.guests import Guests
from tests.sim.node import Node, Parts
from tests.sim.processes import Killed
from tests.sim.system_calls import current
from tests.sim.violation import Violation

EPOCH = 4_000_000_020
"""The wall clock at the beginning. It is in the future, so that Pacemaker's tools take no rule for expired."""

MAX_TURNS = 200_000
"""Turns of threads at one moment, after which they are taken to spin."""

# A world has many objects, which all live until its end: the collector's usual pace would take a tenth of the time.
gc.set_threshold(50_000, 20, 20)


class World(Parts):
    """All that is simulated. Its parts may have ``network_changed``, ``command_started`` and ``is_busy``."""

    def __init__(self):
        programs.load()
        self.clock, self.nodes, self.parts, self.guests = 0.0, {}, {}, Guests(self)
        self.changes = 0
        """Counts the changes of all state but the guests' own writes."""
        self.events = []
        """The time and the words of all that is worth telling."""
        self.on_step = None
        """Called with the process and the name of each step before it is made; if it returns True, the step fails.
        It does not hear of the services of timers and path units."""
        self.watchers = []
        """Each is called with the world between two steps, if something has changed."""
        self.is_line_cut = False
        """Whether the nodes of one site have no link to those of the other."""
        self.cut_paths = set()
        """The programs, drbd or libvirt, that reach no other node while the cluster's own links are whole."""
        self._timers, self._counter, self._volumes, self._commands, self._watched = [], 0, 0, 0, -1
        self.threads, self.scheduler, self.thread, self._failure = [], None, None, None
        self.runs_until = math.inf
        """The end of the test's present wait."""
        self.is_over = False
        """Whether the story has ended, by ``close`` or by a violation."""
        self.is_trial = False
        """Whether this is a copy in which an invariant tries something. No fault ends by itself there."""
        self.part(Bystanders)

    def add_node(self, name, addresses=()):
        """Return a new node, which is off."""
        self.nodes[name] = Node(self, name, addresses)
        return self.nodes[name]

    def new_volume(self):
        self._volumes += 1
        return Volume(self._volumes)

    def store(self):
        """Return this world, which is at rest, as bytes for ``World.load``."""
        assert not self.threads, f"still running: {[thread.process for thread in self.threads]}"
        return pickle.dumps(self)

    @staticmethod
    def load(stored):
        programs.load()
        return pickle.loads(stored)

    # -------------------------------------------------------------------- time

    def wall_clock(self):
        return EPOCH + self.clock

    def after(self, seconds, function, *arguments):
        """Call a function later, outside of any process; it must not wait."""
        self._counter += 1
        heapq.heappush(self._timers, (round(self.clock + seconds, 6), self._counter, function, arguments))

    def skip_time(self, seconds):
        """Let days pass at once in a world at rest; what is due meanwhile happens afterwards."""
        self.clock += seconds
        self.settle()

    def sleep(self, seconds):
        self.wait_until(None, max(seconds, 1e-6))

    def wait_until(self, predicate, timeout=None):
        """Let the world go on until something is true, and tell whether it is; also from a test."""
        until = math.inf if timeout is None else round(self.clock + timeout, 6)
        thread = self.thread
        if thread is None:
            return self._run(predicate or (lambda: False), until)
        while True:
            self._handle_signals()
            if predicate is not None and predicate():
                return True
            if self.clock >= until:
                return False
            thread.is_ready, thread.until = predicate, until
            self.scheduler.switch()

    def _run(self, predicate, until):
        assert self.scheduler is None, "a timer or a watcher waits"
        self.scheduler = greenlet.getcurrent()
        self.runs_until = until
        own = (sys.stdin, sys.stdout, sys.stderr, sys.argv, os.environ)
        try:
            with system_calls.installed():
                while True:
                    self._give_turns(own)
                    self._raise_failure()
                    if predicate():
                        return True
                    due = [thread.until for thread in self.threads] + [timer[0] for timer in self._timers[:1]]
                    next_time = min(due, default=math.inf)
                    if next_time > until or next_time == math.inf:
                        assert until < math.inf, "nothing will ever happen"
                        self.clock = until
                        return False
                    self.clock = max(self.clock, next_time)
                    if self._timers and self._timers[0][0] <= self.clock:
                        _time, _count, function, arguments = heapq.heappop(self._timers)
                        function(*arguments)
        except Violation:
            self.is_over = True
            raise
        finally:
            self.scheduler = None

    def _give_turns(self, own):
        """Run threads until all of them wait."""
        for _ in range(MAX_TURNS):
            thread = next((thread for thread in self.threads if thread.can_run(self.clock)), None)
            if thread is None:
                self._watch()
                return
            process = current.process = thread.process
            self.thread, thread.greenlet.parent = thread, self.scheduler
            sys.stdin, sys.stdout, sys.stderr = streams = process.streams
            sys.argv, os.environ = list(process.argv), process.env
            try:
                thread.greenlet.switch()
            finally:
                if process.streams is streams:
                    # What it has redirected stays so for its next turn.
                    process.streams = (sys.stdin, sys.stdout, sys.stderr)
                sys.stdin, sys.stdout, sys.stderr, sys.argv, os.environ = own
                current.process = self.thread = None
            self.threads.remove(thread)
            if not thread.is_done:
                self.threads.append(thread)
            self._raise_failure()
        raise Violation("no command spins", f"time stands still in {[thread.process for thread in self.threads]}")

    def _raise_failure(self):
        failure, self._failure = self._failure, None
        if failure:
            raise failure

    def settle(self, timeout=3600.0):
        """Let the world go on until no process runs and no part has anything left to do."""
        if not self.wait_until(self.is_at_rest, timeout):
            raise Violation("the cluster comes to rest", f"after {timeout:.0f} s still busy: {[*self._find_busy()]}")

    def is_at_rest(self):
        return next(self._find_busy(), None) is None

    def _find_busy(self):
        yield from (thread.process for thread in self.threads if not thread.process.is_patient())
        yield from (node for node in self.nodes.values() if node.has_power and not node.is_up)
        parts = [part for owner in (self, *self.nodes.values()) for part in owner.parts.values()]
        yield from (part for part in parts if hasattr(part, "is_busy") and part.is_busy())

    def wait_for_background(self):
        """Let the services of timers and path units end, unless they wait for long."""
        self.wait_until(lambda: not any(thread.process.is_background for thread in self.threads), 60.0)

    def close(self):
        """End all processes, so that their greenlets are freed."""
        self.is_over = True
        self.watchers, self.on_step, self._timers = [], None, []
        for thread in self.threads:
            thread.process.on_end = []
            thread.process.end()
        with contextlib.suppress(AssertionError, programs.NotPlayed):
            self._run(lambda: True, self.clock)

    # ------------------------------------------------------------------- steps

    @property
    def process(self):
        """The process that runs just now; None in a timer or a test."""
        return self.thread and self.thread.process

    @property
    def is_in_background(self):
        """Whether a timer or a path unit has started what runs just now."""
        return bool(self.thread) and self.thread.process.origin.is_background

    def check_alive(self):
        if self.thread and not self.thread.process.is_alive:
            raise Killed

    def _handle_signals(self):
        self.check_alive()
        while self.thread.pending:
            self.thread.pending.pop(0)()

    def step(self, name):
        """Begin a step of the process that runs; return True if the step is to fail without an effect."""
        if self.thread is None:
            return False
        self.check_alive()
        try:
            with system_calls.outside():
                self._watch()
        except Exception as failure:
            # Not through the product, whose handlers would take it for an error of their own.
            self.fail(failure)
            self.scheduler.switch()
        fails = bool(self.on_step and not self.is_in_background and self.on_step(self.process, name))
        self._handle_signals()
        return fails

    def changed(self):
        self.changes += 1

    def _watch(self):
        if self._watched != self.changes:
            for watcher in self.watchers:
                watcher(self)
            self._watched = self.changes

    def fail(self, failure):
        """End the run with an error, as soon as the thread that runs gives up its turn."""
        self._failure = self._failure or failure

    def note_traceback(self, process, text):
        self.fail(Violation("no traceback", f"{process}\n{text}"))

    def draw(self, process, count):
        """Return bytes that look random, and are the same whenever the same command draws them."""
        origin = process.origin
        origin.draws += 1
        name = getattr(origin, "number", None) or (origin.node.name, origin.node.boots, origin.pid)
        return hashlib.shake_128(f"{name} {origin.draws}".encode()).digest(count)

    # ----------------------------------------------------------------- network

    def find_node(self, name):
        """Return the node with this name or address, or None."""
        by_address = (
            node for node in self.nodes.values() if name in node.addresses + node.second_link + node.new_addresses
        )
        return self.nodes.get(name) or next(by_address, None) or self.nodes.get(name.partition(".")[0])

    def can_reach(self, one, other, path=""):
        """Tell whether two nodes are up, and have a link; with ``path`` one for that program."""
        if (self.is_line_cut and one.site != other.site) or (path in self.cut_paths and one is not other):
            return False
        if path in ("libvirt", "ssh") and one is not other and not (one.has_uplink and other.has_uplink):
            return False
        return one.is_up and other.is_up and (one is other or not (one.is_cut_off or other.is_cut_off))

    def cut_off(self, node, is_cut_off=True):
        """Cut all links of a node to the others, or mend them. Storage and management controllers stay."""
        node.is_cut_off = is_cut_off
        self.note(f"{node.name}: links {'cut' if is_cut_off else 'mended'}")
        if is_cut_off:
            self.note_fault("host", node.name)
        self.network_changed()

    def cut_line(self, is_cut=True):
        """Cut the line between the sites, or mend it."""
        self.is_line_cut = is_cut
        self.note(f"the line between the sites is {'cut' if is_cut else 'mended'}")
        self.network_changed()

    def cut_path(self, path, is_cut=True):
        """Cut the network of one program, or mend it."""
        self.cut_paths = self.cut_paths | {path} if is_cut else self.cut_paths - {path}
        self.note(f"the path of {path} is {'cut' if is_cut else 'mended'}")
        if is_cut and path == "drbd":
            self.note_fault("link", min(self.nodes))
        self.network_changed()

    def network_changed(self):
        self.changed()
        for owner in (self, *self.nodes.values()):
            owner.tell_parts("network_changed")

    # ---------------------------------------------------------------- commands

    def start(self, node, *argv, given="", env=None):
        """Start a program as an administrator does, and return its process."""
        process = self.nodes[node].spawn(argv, given=given, env=env)
        self._commands = process.number = self._commands + 1
        self.tell_parts("command_started", process)
        return process

    def finish(self, process, timeout=6 * 3600.0):
        """Wait for the end of a process, and return what it did; its texts carry the remedies that it has printed."""
        if not self.wait_until(lambda: not process.is_alive, timeout):
            raise Violation("every command ends", f"{process} still runs after {timeout:.0f} s")
        return Completed(argv=process.argv, rc=process.rc, out=process.read_output(1), err=process.read_output(2))

    def run(self, node, *argv, given="", env=None):
        return self.finish(self.start(node, *argv, given=given, env=env))

    def kvmha(self, node, line, *, rc=None, given=""):
        """Run kvmha to its end; with ``rc`` that must be its exit code."""
        self.note(f"{node}# kvmha {line}")
        done = self.run(node, "kvmha", *shlex.split(line), given=given)
        self.note_end(done)
        assert rc in (None, done.rc), f"kvmha {line} exited with {done.rc}:\n{done.out}{done.err}\n{self.story()}"
        return done

    def note_end(self, done):
        last = (done.err.strip() or done.out.strip()).rpartition("\n")[2]
        self.note(f"exit {done.rc}: {last[:200]}")

    def note(self, text):
        self.events.append((self.clock, text))

    def note_fault(self, part, name):
        """Record what a story has broken: a part in the words of status, of this node; or a guest."""
        self.tell_parts("fault_began", part, name)

    def story(self, last=40):
        """Return the last events, a line each."""
        return "\n".join(f"{time:9.1f} s  {text}" for time, text in self.events[-last:])
