"""Versions of other programs, for comparison."""

from __future__ import annotations

import re


def parse_version(version: str) -> tuple[int, ...]:
    """Return the numbers of a version; those of its build come last."""
    return tuple(int(part) for part in re.findall(r"[0-9]{1,9}", version))
