"""What has ended a guest's outage, and its length in words."""

from __future__ import annotations

from typing import Final, Literal

from kvmha.policy.values.formats import format_seconds

OutageEnd = Literal["service", "guest agent", "start", "not yet", "unseen"]
SERVICE: Final = "service"
GUEST_AGENT: Final = "guest agent"
START: Final = "start"
"""The guest has nothing that answers, so its outage is counted until it runs. Release 0.4 has counted all so."""
NOT_YET: Final = "not yet"
"""Its service is still silent."""
UNSEEN: Final = "unseen"
"""It was stopped or moved before its service answered: the outage was longer than its length says."""

ANSWERS: tuple[OutageEnd, ...] = (SERVICE, GUEST_AGENT)

UNTIL_IT_RUNS = "until it runs"

LENGTHS: dict[OutageEnd, str] = {START: f"{{}} {UNTIL_IT_RUNS}", NOT_YET: "{} so far", UNSEEN: "at least {}"}


def format_length(seconds: float, ended_by: OutageEnd) -> str:
    """Return the length of an outage, and what it leaves out if no answer has ended it."""
    return LENGTHS.get(ended_by, "{}").format(format_seconds(seconds))
