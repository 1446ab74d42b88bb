"""The systems inside of the guests."""

from __future__ import annotations


class Guests:
    def __init__(self, world):
        self.world = world

    def booted(self, qemu):
        self.world.note(f"{qemu.name}: boots on {qemu.node.name}")

    def ended(self, qemu, reason):
        self.world.note(f"{qemu.name}: ends on {qemu.node.name} ({reason})")
