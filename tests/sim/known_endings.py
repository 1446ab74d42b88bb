"""The faults of the product that open issues have, and after which a story or a walk cannot go on.

Their patterns are sought in the events of the story, followed by "=> VIOLATION".
"""

from __future__ import annotations

import contextlib
import re

import pytest

from tests.sim.known import met
from tests.sim.plugin import judge
from tests.sim.violation import Violation

ANYWHERE = ()
"""Those that a walk or a crash point may meet."""


def find(world, violation, candidates=ANYWHERE):
    """Return the known fault that has led to a violation, or None."""
    text = f"{world.story(len(world.events))}\n=> {violation}"
    return next((known for known in candidates if re.search(known.pattern, text, re.DOTALL)), None)


def is_met(world, violation):
    """Tell whether a crash point has ended by a known fault, and count that."""
    known = find(world, violation)
    if known:
        met.add(known)
    return bool(known)


@contextlib.contextmanager
def ends_by(world, known):
    """End a test as an expected failure if the block meets this fault; it fails for another one, and for none."""
    try:
        yield
    except Violation as violation:
        judge([known], [] if find(world, violation, [known]) else [f"{violation}\n{world.story()}"])
    finally:
        world.close()
    pytest.fail(f"issue {known.issue}: not met any more: {known.what} (remove its mark)")
