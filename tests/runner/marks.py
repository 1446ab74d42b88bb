"""The marks of files of tests, read from their text: a plan is made before the libraries of any test are there."""

from __future__ import annotations

import functools
import re
from collections import defaultdict
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]

MARK = re.compile(r"pytest\.mark\.(\w+)(\([^)]*\))?")


def list_marked(name):
    """Return the files that have a mark, each with the mark's arguments."""
    return _read_marks()[name]


@functools.cache
def _read_marks():
    marks = defaultdict(dict)
    for path in sorted(CHECKOUT.glob("tests/**/test_*.py")):
        for name, arguments in MARK.findall(path.read_text()):
            marks[name][str(path.relative_to(CHECKOUT))] = re.findall(r'"([^"]*)"', arguments)
    return marks
