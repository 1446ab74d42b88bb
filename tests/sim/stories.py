"""The worlds of the present test. The plugin ends each story with its invariants, unless its driver has."""

from __future__ import annotations

from tests.sim import diagnosis, faults, recovery, remedies, silence
from tests.sim.bystanders import Bystanders
from tests.sim.tools import timers
from tests.sim.tools.services import Services
from tests.sim.violation import Violation

begun = {}
"""Each world, with its count of changes when it was last judged."""


def begin(world):
    """Begin a story in a copy of a stored world, and return that."""
    world.part(Bystanders).begin_story()
    world.part(diagnosis.Diagnosis)
    world.part(recovery.Countdown).restart()
    for closed in [each for each in begun if each.is_over]:
        del begun[closed]
    begun[world] = world.changes
    return world


def end(world, *, has_lasting_fault=False):
    """End the faults of a story that was written by hand, and check what must hold then."""
    if world.is_over or begun.get(world) == world.changes:
        return
    world.note("THE TEST HAS ENDED")
    world.on_step = None
    try:
        timers.resume(world)
        if has_lasting_fault or remedies.may_be_amiss(world):
            remedies.check_status(world, is_whole=False)
        if not has_lasting_fault:
            _end_faults(world)
        if not has_lasting_fault and recovery.is_whole(world):
            world.part(recovery.Countdown).restart()
            recovery.check(world)
            if remedies.may_be_amiss(world):
                remedies.check_status(world, is_whole=True, may_have_flaws=True)
        silence.check(world)
    except Violation as violation:
        raise Violation(violation.invariant, f"{str(violation).partition(': ')[2]}\n{world.story()}") from None


def _end_faults(world):
    """End what the world knows as a fault. A host that is off by an order, or that a story has given up, stays off."""
    world.part(Services).read_errors.clear()
    for volume in (node.files.get(path).volume for node in world.nodes.values() for path, *_ in node.mounts):
        if volume.refusal:
            volume.refusal = 0
            world.changed()
    faults.repair_hosts(world)
    for path in sorted(world.cut_paths):
        world.cut_path(path, False)
    # A site that comes back is a story of its own, with decisions of its operator.
    if not recovery.is_whole(world) and not any(node.site for node in world.nodes.values()):
        world.guests.failed_nodes.update(name for name, node in world.nodes.items() if node.is_cut_off)
        faults.end_all(world)


def close_all():
    """Free the worlds of a test, after its fixtures have had their last look at them."""
    while begun:
        begun.popitem()[0].close()
