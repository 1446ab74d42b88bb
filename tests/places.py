"""Put a row of the store's table in another place, for a test on real files."""

from __future__ import annotations


def relocate(monkeypatch, row, place):
    """Have all who use a row find it there, until the test ends."""
    monkeypatch.setitem(vars(row), "place", str(place))
