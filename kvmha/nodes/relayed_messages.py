"""Read messages of kvmha that arrive as bare text: from another node or site, or as an exit reason of an agent.

They come as plain text. No other module looks for a subject in a text.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from kvmha.errors import PREFIX, UNCHANGED
from kvmha.remedy import Advice, Remedy, about

SAID_UNCHANGED = re.compile(rf"[;\n] ?{UNCHANGED}| \({UNCHANGED}\)|{UNCHANGED}; ")


def parse(text: str, remedies: Iterable[Remedy] = ()) -> str:
    """Return a message with its subject as a value again, and with the remedies that came beside it."""
    subject, colon, _ = text.partition(": ")
    return Advice(text, remedies, subject if colon else "")


def is_error(line: str) -> bool:
    """Tell whether a line of a command's output is one of its errors."""
    return line.startswith(PREFIX)


def parse_error(line: str) -> str:
    """Return the message in what a command has printed as its error."""
    return parse(line.removeprefix(PREFIX))


def without_name(name: str, text: str) -> str:
    """Return a message without this subject, which may stand behind the node that has relayed it."""
    return text.replace(about(name, ""), "", 1)


def name_exit_reason(name: str, reason: str) -> str:
    """Return an exit reason that begins with its guest; most do so already, as ``web1 is paused``."""
    return reason if reason.startswith(name) else about(name, reason)


def says_unchanged(text: str) -> bool:
    """Tell whether a text quotes another command's word that nothing was changed."""
    return UNCHANGED in text


def without_unchanged(text: str) -> str:
    """Return a text without that word, which is not true of a command that has changed something before."""
    return parse(SAID_UNCHANGED.sub("", text)) if says_unchanged(text) else text
