"""Booleans as Pacemaker reads them."""

from __future__ import annotations

TRUE = ("true", "on", "yes", "y", "1")
FALSE = ("false", "off", "no", "n", "0")


def is_true(word: str, default: bool = False) -> bool:
    """Tell whether Pacemaker takes a word for true; for one that is not a boolean it takes the default."""
    word = word.lower()
    return word in TRUE or (default and word not in FALSE)
