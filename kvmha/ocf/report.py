"""An agent's messages: the exit reason on standard error, and changes of state in the system log."""

from __future__ import annotations

import os

from kvmha.record import Record

REASON_LIMIT = 200
"""Characters. Pacemaker keeps the reason in the CIB, where a longer one would only be in the way."""


KEPT_LENGTH = 127
"""Characters of a reason that Pacemaker 2.1 keeps."""


class Report(Record):
    """The messages of one call of an agent."""

    agent: str
    instance: str
    prefix: str = "ocf-exit-reason:"
    action: str = ""
    target: str = ""
    """The other node of a migration."""
    seconds: float | None = None
    """How long the action has taken so far."""

    def exit_reason(self, reason: str) -> None:
        """Write why the action fails, in one line. It must be the last: Pacemaker reads to the end of the output.

        It is stored in the CIB, and XML 1.0 has no way to write most of the characters that cannot be printed.
        """
        line = _to_line(reason)
        if len(line) >= REASON_LIMIT:
            line = line[: REASON_LIMIT - 4] + "..."
        self._write(f"{self.prefix}{line}\n")

    def failure(self, reason: str) -> None:
        """Write why the action fails, and all of it to the system log if the cluster would keep only its beginning."""
        if len(_to_line(reason)) > KEPT_LENGTH:
            self.log(f"{self.action} failed: {reason}", warning=True)
        self.exit_reason(reason)

    def exit_reasons(self, reasons: list[str]) -> None:
        """Write several reasons, one a line, and as the exit reason as many of them as fit."""
        if len(reasons) > 1:
            self._write("".join(f"{_to_line(reason)}\n" for reason in reasons))
        shown = len(reasons)
        while shown > 1 and len(_join_reasons(reasons, shown)) >= REASON_LIMIT:
            shown -= 1
        self.exit_reason(_join_reasons(reasons, shown))

    def warn(self, text: str) -> None:
        """Write a warning about an action that succeeds, for a person or tool that calls the agent by hand."""
        self._write(f"{_to_line(text)}\n")

    def log(self, text: str, *, warning: bool = False) -> None:
        """Write to the system log. A healthy monitor never does."""
        from kvmha.host import system_log

        resource = self.instance.partition(":")[0]
        fields = {
            "EVENT": self.action or self.agent,
            "AGENT": self.agent,
            "RESOURCE": resource,
            "GUEST": resource if self.agent == "VirtualDomain" else "",
            "TARGET": self.target,
            "DURATION_MS": "" if self.seconds is None else f"{self.seconds * 1000:.0f}",
        }
        priority = system_log.WARNING if warning else system_log.INFO
        system_log.write(f"{self.agent}({self.instance})", text, priority=priority, fields=fields)

    def _write(self, text: str) -> None:
        try:
            os.write(2, text.encode("utf-8", "replace"))
        except OSError:
            # Standard error is closed. The exit code stays what it is.
            pass


def _to_line(reason: str) -> str:
    """Return a text as one line of ASCII.

    Pacemaker before 2.1.8 escapes nothing behind another letter, and cuts a reason in the middle of one: its daemons
    then send each other broken XML.
    """
    line = "".join(letter if letter.isprintable() else "?" for letter in " ".join(reason.split()))
    return line.encode("ascii", "backslashreplace").decode()


def _join_reasons(reasons: list[str], count: int) -> str:
    more = len(reasons) - count
    return "; ".join(reasons[:count]) + (f"; and {more} more" if more else "")
