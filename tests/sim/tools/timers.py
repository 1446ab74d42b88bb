"""Timers and path units: they start their services as their files say.

While nothing at all changes, a timer fires ever more rarely, and once more before the end of each wait of a test.
"""

from __future__ import annotations

import math
import os
import zlib

from tests import differences
from tests.sim.tools import calendar_events
from tests.sim.tools.units import parse_span

WATCH = "kvmha-watch.timer"

WATCH_S = 16.0
"""Seconds in which that timer fires on each node."""

LONGEST_GAP_S = 3600.0

LOOK_AGAIN_S = 240.0
"""The shortest gap after a turn in which ExecCondition= has found no work."""


class Switches:
    """The timers and path units that start nothing, on all nodes and after each boot; a part of the world."""

    def __init__(self, _world):
        self.stopped = ""
        self.left_out = set()
        self.skips_idle_turns = True

    def is_off(self, name):
        return name == self.stopped or name in self.left_out


def stop(world, name=WATCH):
    """Stop the one timer or path unit whose work a test does itself, and return the world."""
    switches = world.part(Switches)
    assert switches.stopped in ("", name), f"{switches.stopped} is stopped already, and a test may stop only one"
    switches.stopped = name
    return world


def resume(world):
    """Undo ``stop``."""
    if world.part(Switches).stopped:
        world.part(Switches).stopped = ""
        world.changed()
        for node in world.nodes.values():
            node.tell_parts("check_paths")


def leave_out(world, *names):
    """Stop timers for which the list of differences has a reason."""
    for name in names:
        assert any(name in difference for difference in differences.SIMULATION), f"tests/differences.py lacks {name}"
    world.part(Switches).left_out.update(names)


def start_all(world):
    """Undo ``leave_out``, and return the world."""
    world.part(Switches).left_out.clear()
    return world


def wait_for_watch(world):
    """Let time pass until kvmha-watch.timer has had its turn on each node."""
    world.changed()
    world.sleep(WATCH_S)
    world.settle()


class Trigger:
    """A timer or a path unit from its start to its stop."""

    def __init__(self, manager, unit):
        self.manager = manager
        self.world = manager.world
        self.unit = unit
        self.service = manager.find(unit.get("Unit") or unit.name.rpartition(".")[0])

    def is_active(self):
        return self.manager.triggers.get(self.unit.name) is self

    def can_fire(self):
        if self.manager.ending or self.service.name in self.manager.masked or self.service.is_on or self.service.job:
            return False
        return self.is_active() and not self.world.part(Switches).is_off(self.unit.name)

    def path_changed(self, path):
        """Hear of a change of a file."""


class Timer(Trigger):
    def __init__(self, manager, unit):
        super().__init__(manager, unit)
        self.event = unit.get("OnCalendar")
        self.interval = parse_span(unit.get("OnUnitActiveSec", "infinity")) or math.inf
        spread = parse_span(unit.get("RandomizedDelaySec", "0")) + parse_span(unit.get("AccuracySec", "60"))
        self.delay = spread * (zlib.crc32(f"{manager.node.name} {unit.name}".encode()) % 100) / 100
        self.after_boot = manager.node.booted_at + (parse_span(unit.get("OnBootSec", "infinity")) or math.inf)
        self.seen_changes = None
        self.idle_since = self.fired_at = self.world.clock
        if self._has_missed_turn():
            self.after_boot = self.world.clock
        first = min(self._find_wait_for_event(), self.after_boot + self.delay - self.world.clock)
        self.world.after(max(first, 0), self._elapse)

    def _has_missed_turn(self):
        now = self.manager.node.wall_clock()
        last = self.manager.stamps.setdefault(self.unit.name, now)
        return self.unit.get("Persistent") == "true" and calendar_events.find_next(self.event, last) < now

    def _find_wait_for_event(self):
        now = round(self.manager.node.wall_clock() - self.delay, 3)
        return round(calendar_events.find_next(self.event, now) - now, 3) if self.event else math.inf

    def _elapse(self):
        world = self.world
        if not self.is_active():
            return
        to_boot_turn = round(self.after_boot + self.delay - world.clock, 3)
        wait = min(self._find_wait_for_event(), self.interval, to_boot_turn if to_boot_turn > 0 else math.inf)
        world.after(wait, self._elapse)
        if self.can_fire() and not self._is_idle(wait):
            if self.seen_changes != world.changes:
                self.seen_changes = world.changes
                self.idle_since = world.clock
            self.fired_at = world.clock
            self.manager.stamps[self.unit.name] = self.manager.node.wall_clock()
            self.manager.start(self.service.name, is_background=True)

    def _is_idle(self, wait):
        """Tell whether this turn is skipped; the next one comes after ``wait``."""
        world = self.world
        if self.seen_changes != world.changes or not world.part(Switches).skips_idle_turns:
            return False
        gap = world.clock - self.fired_at
        if self.service.was_skipped and gap < LOOK_AGAIN_S:
            return True
        is_last = world.clock + wait > world.runs_until
        return not is_last and gap < min(self.fired_at - self.idle_since, LONGEST_GAP_S)


class PathWatch(Trigger):
    def __init__(self, manager, unit):
        super().__init__(manager, unit)
        self.changing = unit.get_all("PathChanged")
        self.existing = unit.get_all("PathExists")
        self.is_due = False

    def path_changed(self, path):
        is_there = path in self.existing and self.manager.node.files.find(path)
        if not self.is_due and (is_there or path in self.changing or os.path.dirname(path) in self.changing):
            self.is_due = True
            self.world.after(self.service.split_start()[0], self._fire)

    def _fire(self):
        self.is_due = False
        if self.can_fire():
            self.manager.start(self.service.name, is_background=True)
