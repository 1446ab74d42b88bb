"""Look at one case of the driver: python -m tests.sim WORDS [all | steps | STEP [FAULT]]."""

from __future__ import annotations

import sys
import time

from tests.sim import driver
from tests.sim.verbs import find_cases
from tests.sim.violation import Violation


def show(case, what="", fault=""):
    """Print the violations at the chosen points or at all; the steps; or the whole story of the faults at one step."""
    if what == "steps":
        for number, step in driver.find_steps(case).items():
            print(f"{number:4} {'*' if step.is_new else ' '} {step.node} {'' if step.is_own else '  '}{step.name}")
    elif what.isdigit():
        for point in driver.find_points(case):
            if point.number == int(what) and fault in str(point).partition(" at step")[0]:
                run = driver.Run(case, point)
                try:
                    run.run()
                except Violation as violation:
                    run.world.note(f"VIOLATION: {violation}")
                print(run.world.story(1000), end="\n\n")
    else:
        points = driver.find_points(case) if what == "all" else driver.choose_points(case)
        began = time.process_time()
        print(*driver.try_points(case, points), sep="\n\n")
        seconds = time.process_time() - began
        print(f"{case}: {len(points)} of {len(driver.find_points(case))} points, {seconds:.1f} s of processor")


if __name__ == "__main__":
    for found in [case for case in find_cases() if sys.argv[1] in str(case)]:
        try:
            show(found, *sys.argv[2:])
        except Violation as violation:
            print(f"{found}: without any fault: {violation}\n{getattr(violation, 'story', '')}")
