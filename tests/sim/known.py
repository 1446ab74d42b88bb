"""The faults of the product that open issues have, and that Bystanders, Silence and Recovery meet in many stories."""

from __future__ import annotations

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Known:
    """A fault of the product that an open issue has. ``pattern`` is sought in "POINT => VIOLATION"."""

    issue: int
    what: str
    pattern: str


EVERYWHERE = ()
"""Here the events of the story stand for POINT. The story goes on after such a fault, so that it hides no other."""

met = set()
"""Those that the present test has met."""


def is_known(world, violation):
    """Tell whether a violation is one of those faults, and count it."""
    text = f"{world.story(300)} => {violation}"
    matches = {known for known in EVERYWHERE if re.search(known.pattern, text, re.DOTALL)}
    met.update(matches)
    return bool(matches)
