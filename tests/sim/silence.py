"""Silence: at rest, with the timers on, nothing writes to the CIB, nobody is elected, and no folder grows."""

from __future__ import annotations

import os
from collections import Counter

from kvmha.store.files import TASKS
from tests.sim import invariants
from tests.sim.tools import elections, real_pacemaker
from tests.sim.tools.cib import without_version
from tests.sim.violation import Violation

INVARIANT = "Silence"

QUIET_S = 60.0
"""Each of the frequent timers has a turn in this time."""

LOOK_S = 20.0

SERVICE_S = 10.0

PATIENCE_S = 300.0
"""For so long the timers may still publish and tidy up what a story has changed."""

GROWING = ("/etc", "/run", "/tmp", "/var/lib", "/var/log", "/var/tmp", "/var/cache")

LIMITS = {f"{TASKS.path}/timers": TASKS.most_entries}
"""The folders that grow up to a number of files, as while a timer fails again and again."""


def take_counts(world):
    """Return all that must not rise, by the words for its rise."""
    counts = {"a coordinator is elected": (len(elections.list_elections(world)),)}
    for partition in invariants.find_partitions(world):
        counts[f"the CIB of {partition.members[0].node.name} is written"] = partition.cib.version
    for node in world.nodes.values():
        folders = Counter(os.path.dirname(path) for top in GROWING for path, _entry in node.files.walk(top))
        counts |= {
            f"{node.name}:{folder} grows": (count,)
            for folder, count in folders.items()
            if count > LIMITS.get(folder, 0)
        }
    return counts


def listen(world, seconds):
    """Let time pass, and return the noise in it."""
    before = take_counts(world)
    world.sleep(seconds)
    if _list_risen(world, before):
        # A service that runs just now has its temporary files.
        world.wait_until(lambda: not world.threads, SERVICE_S)
        return _list_risen(world, before)
    return []


def _list_risen(world, before):
    return [words for words, count in take_counts(world).items() if count > before.get(words, ())]


def check(world):
    """Check that the cluster falls silent, and that its scheduler logs no error."""
    began_at = quiet_since = world.clock
    while world.clock < quiet_since + QUIET_S - 1:
        if noise := listen(world, LOOK_S):
            quiet_since = world.clock
            if world.clock > began_at + PATIENCE_S:
                raise Violation(INVARIANT, f"after {PATIENCE_S:.0f} s at rest {', '.join(noise[:3])}")
    for partition in invariants.find_partitions(world):
        if errors := _list_errors(partition):
            raise Violation(INVARIANT, f"the scheduler logs {errors[0]}")


def _list_errors(partition):
    """Return what the scheduler logs of the configuration at each transition."""
    argv = ("crm_verify", "--verbose", "--xml-file", real_pacemaker.CIB)
    log = real_pacemaker.ask(argv, without_version(partition.cib.text_on_disk))[2]
    return [line[line.index("error: ") :] for line in log.splitlines() if "error: " in line]
