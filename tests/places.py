"""The places of the store's rows, for tests."""

from __future__ import annotations

from kvmha.store.files import DRILL_FAULT, LASTING_DRILL_FAULT


def relocate(monkeypatch, row, place):
    """Have all who use a row find it there, until the test ends."""
    monkeypatch.setitem(vars(row), "place", str(place))


FAULT_STATES = frozenset({DRILL_FAULT.path, LASTING_DRILL_FAULT.path})
"""The files that say how a node is in a drill."""
