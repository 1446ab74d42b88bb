"""How long things take in a world."""

from __future__ import annotations


class Pace:
    """A part of the world. The defaults are those of a small lab, as each simulated second costs processor time."""

    def __init__(self, _world):
        self.fencing_s = 2.0
        self.boot_s = 20.0
        """Of a host."""
        self.shutdown_s = 3.0
        """Of a guest's system."""
        self.migration_s = 1.4
        self.resync_s = 1.0
        """Of one disk, at least; also of its verification."""
        self.program_s = 0.0
        """Before each program, agent or handler begins its work."""


REAL = {
    "fencing_s": 45.0,
    "boot_s": 240.0,
    "shutdown_s": 70.0,
    "migration_s": 120.0,
    "resync_s": 180.0,
    "program_s": 0.1,
}
"""What servers with large guests take."""


def slow_down(world, *names):
    """Give these times of ``Pace`` their real length, and return the world."""
    for name in names:
        setattr(world.part(Pace), name, REAL[name])
    return world


def speed_up(world):
    """Undo ``slow_down``."""
    world.parts.pop(Pace, None)
