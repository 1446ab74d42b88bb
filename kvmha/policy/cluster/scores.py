"""Pacemaker's scores."""

from __future__ import annotations

import re

INFINITY = 1_000_000
"""Pacemaker's largest score; its negative is a ban (crm/common/scores.h)."""

_SCORE = re.compile(r"\s*([+-]?\d{1,18})", re.ASCII)


def parse_score(text: str) -> int | None:
    """Read a score of the configuration; None for what is none, which counts 0 for Pacemaker. Empty is 0.

    Pacemaker's char2score takes INFINITY in capitals only, and of 100x the number.
    """
    if text in ("INFINITY", "+INFINITY", "-INFINITY"):
        return -INFINITY if text[0] == "-" else INFINITY
    match = _SCORE.match(text or "0")
    return max(-INFINITY, min(INFINITY, int(match[1]))) if match else None
