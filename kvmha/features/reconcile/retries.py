"""When something that has failed is tried again: starts, migrations and fencings all ask here.

Never while this node sees a cause, and at once when that is over. If it sees none: after PATIENCE_S, and then
after a pause. That counts from the next failure, so that slow attempts leave the cluster time for other decisions.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kvmha.host import Host
from kvmha.ocf import state_file

STATE_FILE = "retries"
"""For each failure its ``cause``, or the time from which it is ``due`` and whether it was ``tried``."""

PATIENCE_S = 20.0
AGAIN_S = 3600.0


class Retries:
    """The failures that one run of the watch looks at, each by words such as ``start of web1``."""

    def __init__(self, host: Host, say: Callable[[str], None], say_attempt: Callable[[str], None]) -> None:
        self._host = host
        self._say = say
        self._say_attempt = say_attempt
        self._seen: set[str] = set()

    def keep(self, subject: str) -> None:
        """Take note that a failure has not ended."""
        self._seen.add(subject)

    def is_due(self, subject: str, cause: str, again_s: float = AGAIN_S) -> bool:
        """Tell whether to try again now; ``cause`` is what would make that fail, if anything. Raises OSError."""
        self.keep(subject)
        noted = state_file.read(self._host, STATE_FILE, subject)
        if cause and "cause" not in noted:
            state_file.write(self._host, STATE_FILE, subject, {"cause": cause})
            self._say(f"{subject}: is tried again when this is over: {cause}")
        if cause:
            return False
        if not noted.keys() & {"cause", "due"}:
            due = self._host.now() + (again_s if "tried" in noted else PATIENCE_S)
            state_file.write(self._host, STATE_FILE, subject, {**noted, "due": f"{due:.0f}"})
            return False
        return self._host.now() >= float(noted.get("due", "0"))

    def was_tried(self, subject: str) -> bool:
        """Tell whether an attempt has failed, and no cause was seen since."""
        return "tried" in state_file.read(self._host, STATE_FILE, subject)

    def note_attempt(self, subject: str) -> None:
        """Take note before an attempt, so that none is repeated without end. Raises OSError."""
        state_file.write(self._host, STATE_FILE, subject, {"tried": "yes"})
        self._say_attempt(f"{subject}: trying again")

    def list_ended(self) -> list[str]:
        """Return the noted failures that this run has not met."""
        names = self._host.list_names(state_file.path(STATE_FILE, "").rstrip("/"))
        return [name for name in names if name not in self._seen]

    def forget_ended(self) -> None:
        """Forget those. Only a cluster at rest shows that an attempt has worked."""
        for subject in self.list_ended():
            with contextlib.suppress(OSError):
                state_file.remove(self._host, STATE_FILE, subject)
