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

from tests.sim.programs import NotPlayed
from tests.sim.site_walk import SiteWalk
from tests.sim.walk import PairWalk, Walk

KINDS = {"nfs": Walk, "pair": PairWalk, "sites": SiteWalk}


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
    return 1 if ends["failed"] else 130 if interrupts else 0


def count_ends(minutes, first_seed, kinds, interrupts):
    walks = (KINDS[kind](seed) for seed in itertools.count(first_seed) for kind in kinds)
    until, ends = time.monotonic() + 60 * minutes, Counter()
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
        known = violation and walk.find_known(violation)
        if violation and not known:
            print(walk.story(violation), end="\n\n", flush=True)
        ends[
            f"met a known fault (issue {known.issue}: {known.what})" if known else "failed" if violation else "passed"
        ] += 1
    return ends


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="./dev soak")
    parser.add_argument("minutes", type=float)
    parser.add_argument("first_seed", type=int, nargs="?", default=random.randrange(10**9))
    parser.add_argument("--on", action="append", choices=KINDS, help="walk only on this kind of cluster")
    arguments = parser.parse_args()
    sys.exit(soak(arguments.minutes, arguments.first_seed, arguments.on or KINDS))
