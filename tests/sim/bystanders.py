"""Bystanders: a host that no fault has hit stays on, and its guests that no command has named keep their processes."""

from __future__ import annotations

import os
import re

from tests.sim.violation import Violation

INVARIANT = "Bystanders"

SWITCHES_OWN_HOST = re.compile(r"systemctl.* (reboot|poweroff)|kvmha cluster shutdown")

SWITCHES_NAMED_HOSTS = re.compile(
    r"stonith_admin --reboot|kvmha (drill run|update run|fence |cluster start .*--without|node remove)"
)
"""A cluster that loses its coordinator may forget that the node which it removes has left in order."""

SWITCHES_ALL_HOSTS = re.compile(r"kvmha (cluster (shutdown|setup)|(update|drill) run(?!.* --(node|guest)))")
"""kvmha cluster setup tries the fencing of each new host."""


class Bystanders:
    """What the commands of a story have named; a part of the world. ``world.guests`` knows what faults have hit."""

    def __init__(self, world):
        self.world = world
        self.has_story = False
        """False in a bare world, on which a test calls played tools."""
        self.words = set()
        self.ordered_off = set()
        self.absent = set()
        """The hosts that a fault has hit before the story began. They may not be fenced yet."""

    def begin_story(self):
        self.has_story = True
        self.absent = {name for name, node in self.world.nodes.items() if not node.has_power} - self.ordered_off
        self.words.clear()
        self.ordered_off.clear()

    def command_started(self, process):
        line = " ".join(process.argv)
        if "--dry-run" in process.argv:
            return
        self.words.update(os.path.basename(word).partition(".")[0] for word in process.argv)
        self.words.add(process.env.get("OCF_RESOURCE_INSTANCE"))
        if SWITCHES_ALL_HOSTS.search(line):
            self.ordered_off.update(name for name, node in self.world.nodes.items() if node.site == process.node.site)
        elif SWITCHES_NAMED_HOSTS.search(line):
            self.ordered_off.update(self.world.nodes.keys() & set(process.argv))
        elif SWITCHES_OWN_HOST.search(line):
            self.ordered_off.add(process.node.name)

    def check_power_off(self, node):
        """Judge a host that goes off."""
        if self._is_bystander(node):
            self._fail(f"{node.name} is switched off, and no fault has hit it")
            self.world.guests.failed_nodes.add(node.name)

    def check_end(self, qemu, reason):
        """Judge the end of a guest that has neither an order nor an excuse."""
        message = f"{qemu.name} ends on {qemu.node.name} ({reason})"
        if qemu.name not in self.words and self._is_bystander(qemu.node):
            self._fail(message)
        elif self.world.guests.is_watched:
            self.world.fail(Violation("no restart without an order", message))

    def _is_hit(self, node):
        is_done_by_test = self.world.scheduler is None
        is_lost = node.is_cut_off or node.name in self.absent
        return is_done_by_test or is_lost or node.name in self.world.guests.failed_nodes

    def _is_bystander(self, node):
        return self.has_story and not self._is_hit(node) and node.name not in self.ordered_off

    def _fail(self, message):
        self.world.fail(Violation(INVARIANT, message))
