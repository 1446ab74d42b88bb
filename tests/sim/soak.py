"""Walk with new seeds for some minutes: python -m tests.sim.soak MINUTES [FIRST_SEED]. Exit code 1 if one fails."""

from __future__ import annotations

import argparse
import itertools
import random
import signal
import sys
import time
import traceback
from collections import Counter
from pathlib import Path

from tests.sim import diagnosis, remedies
from tests.sim.ill_walk import IllNfsWalk, IllWalk
from tests.sim.programs import NotPlayed
from tests.sim.site_walk import SiteWalk
from tests.sim.system_calls import CHECKOUT
from tests.sim.walk import PairWalk, Walk
from tests.sim.world import EPOCH

STORIES = Path(CHECKOUT, "build/walks")

KINDS = {"nfs": Walk, "pair": PairWalk, "ill": IllWalk, "ill-nfs": IllNfsWalk, "sites": SiteWalk}


def soak(minutes, first_seed, kinds=KINDS):
    """Return the exit code. Ctrl-C takes effect after a walk, as a simulated command would take it for its own."""
    interrupts = []
    before = signal.signal(signal.SIGINT, lambda number, _frame: interrupts.append(number))
    try:
        ends = count_ends(minutes, first_seed, kinds, interrupts)
    finally:
        signal.signal(signal.SIGINT, before)
    for end, count in ends.most_common():
        print(f"{count} walks {end}")
    for what, count in remedies.counts.most_common() if ends else ():
        print(f"{count} remedies {what}")
    for what, count in diagnosis.counts.most_common() if ends else ():
        print(f"{count} diagnoses: {what}")
    return 1 if ends["failed"] else 130 if interrupts else 0


def count_ends(minutes, first_seed, kinds, interrupts):
    walks = (KINDS[kind](seed) for seed in itertools.count(first_seed) for kind in kinds)
    until = time.monotonic() + 60 * minutes
    ends = Counter()
    while not ends or time.monotonic() < until:
        walk = next(walks)
        try:
            violation = walk.run()
        except (NotPlayed, Exception):
            violation = f"the simulation has failed: {traceback.format_exc(limit=-3)}"
        if interrupts:
            # The terminal has also sent the signal to the walk's real programs, such as crm_simulate.
            print(f"interrupted: the last walk, of seed {walk.seed}, is not counted")
            break
        if violation:
            print(walk.story(violation), f"The whole story: {keep_story(walk)}", sep="\n", end="\n\n", flush=True)
        ends["failed" if violation else "passed"] += 1
    return ends


def keep_story(walk):
    """Write all events of a walk and the journals of its nodes to a file, and return its path."""
    lines = list(walk.world.events)
    for node in walk.world.nodes.values():
        lines += [(at - EPOCH, f"journal of {node.name}: {name}: {text}") for at, name, text, _fields in node.log]
    lines.sort(key=lambda line: line[0])
    STORIES.mkdir(parents=True, exist_ok=True)
    path = STORIES / f"{type(walk).__name__}-{walk.seed}.txt"
    path.write_text("".join(f"{at:9.1f} s  {text}\n" for at, text in lines))
    return path


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="./dev soak")
    parser.add_argument("minutes", type=float)
    parser.add_argument("first_seed", type=int, nargs="?", default=random.randrange(10**9))
    parser.add_argument("--on", action="append", choices=KINDS, help="walk only on this kind of cluster")
    arguments = parser.parse_args()
    diagnosis.is_checked = True
    sys.exit(soak(arguments.minutes, arguments.first_seed, arguments.on or KINDS))
