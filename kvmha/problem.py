"""The one record for what is wrong, whoever has found it: a check, a preflight, admission, a gate, or the status.

Code branches on ``code``, ``level`` and ``blocks``; people read ``said`` and ``remedy``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal

from kvmha.record import Record
from kvmha.remedy import Remedy, remedies_of

Level = Literal["well", "reduced", "bad", "unknown"]
WELL: Final = "well"
REDUCED: Final = "reduced"
BAD: Final = "bad"
UNKNOWN: Final = "unknown"

Part = Literal[
    "host", "disk", "link", "pool", "file system", "fence device", "libvirt", "clock", "certificate", "guest"
]
"""What can be broken. An earlier one may explain a later one."""


class Problem(Record):
    """One thing that is wrong. With the level WELL it is a note, or says that a check has passed."""

    code: str = ""
    """For programs: the rule, the gate, or the point of the status."""
    level: Level = BAD
    said: str
    remedy: str = ""
    """What to do, or which command tells more; empty if all is well, or if the sentence says it itself."""
    guests: tuple[str, ...] = ()
    """The guests that it is about."""
    summary: str = ""
    """Of one that is well, the main thing, for a line that is too short for ``said``."""
    part: Part | Literal[""] = ""
    """What is broken, if the reporter knows that."""
    subjects: tuple[str, ...] = ()
    """The nodes, pools, devices or DRBD resources that it is about, as far as a diagnosis needs them."""
    is_explained: bool = False
    """All that it says is among the causes, or follows from them."""

    _json_keys = (("code", "name"),)
    _json_properties = ("remedies",)

    if not TYPE_CHECKING:
        # Goes with the name ProtectionPoint.
        def __init__(self, **values):
            super().__init__(**{"code" if key == "name" else key: value for key, value in values.items()})

    @property
    def remedies(self) -> tuple[Remedy, ...]:
        """The commands that ``remedy`` advises, and then those of ``said``."""
        return remedies_of(self.remedy, self.said)

    @property
    def name(self) -> str:
        """The code, as a point of the status is called in JSON."""
        return self.code

    @property
    def title(self) -> str:
        """The code as people read it; programs keep ``room``."""
        return "capacity" if self.code == "room" else self.code
