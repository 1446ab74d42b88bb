"""The median, without Python's module statistics, which takes longer to import than most commands take to decide."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence


def median(values: Sequence[float]) -> float:
    """Return the median of some values, of which there has to be one."""
    ordered = sorted(values)
    half = len(values) // 2
    return float(ordered[half] if len(ordered) % 2 else (ordered[half - 1] + ordered[half]) / 2)
