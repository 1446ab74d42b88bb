"""A host whose time of day is wrong. That excuses nothing, and lasts over its reboots."""

from __future__ import annotations

from kvmha.policy.values.units import DAY_S

ERRORS_S = {
    "minutes behind": -300,
    "minutes ahead": 300,
    "days behind": -14 * DAY_S,
    "days ahead": 14 * DAY_S,
    "years behind": -3650 * DAY_S,
    "years ahead": 3650 * DAY_S,
}


def set_wrong(world, name, ahead_s):
    """Have a host's clock jump, so that it is so many seconds ahead; behind, if they are negative."""
    world.nodes[name].clock_ahead_s = ahead_s
    world.note(f"{name}: its clock is {ahead_s:+} s wrong" if ahead_s else f"{name}: its clock is right")
    if ahead_s:
        world.note_fault("clock", name)
    world.changed()


def correct_all(world):
    """Have all wrong clocks jump to the true time."""
    for name, node in world.nodes.items():
        if node.clock_ahead_s:
            set_wrong(world, name, 0)
