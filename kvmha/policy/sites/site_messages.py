"""What two sites ask and answer each other: a line of JSON each. Nothing that arrives is trusted."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from typing import TypeVar

from kvmha.policy.sites.site_switch import Absence, Taken
from kvmha.record import Record, plain
from kvmha.remedy import Remedy
from kvmha.store.decoding import from_plain

R = TypeVar("R", bound=Record)

FORMAT = 1

TAKEN_GUESTS = "taken"
"""The only question that a standby answers."""

# What a home is asked: see site.home. By the last, one of its nodes passes on what the standby has taken.
CLOCK = "clock"
GUESTS = "guests"
CHECK_LEAVE = "check-leave"
BACK_UP = "back-up"
LEAVE = "leave"
CHECK_RETURN = "check-return"
WRITE = "write"
RESUME = "resume"
TELL = "tell"

TEXT_LIMIT = 500

NAME = re.compile(r"\w[\w.:-]{0,127}", re.ASCII)


class Request(Record):
    """A question, with what it needs."""

    question: str
    sender: str
    receiver: str
    taken: tuple[Taken, ...] = ()
    at: float = 0.0
    """The time of a backup."""
    sizes: Mapping[str, int] = {}
    """The bytes of a guest's disks, by target."""
    wait_s: float = 0.0
    """How long a service has to answer."""
    is_next: bool = False
    """With WRITE: the same command has just had the disks written."""
    is_passed_on: bool = False
    """Another node of the home has chosen this one."""
    with_changes: bool = False
    """The lines of ``sent_changes`` are wanted in the answer to LEAVE, or are the standard input of WRITE."""
    lists_twice: bool = False
    """With TAKEN_GUESTS: ``taken`` are all that the home has as its own, although the standby has named them."""


class HomeGuest(Record):
    """A guest as its home has it."""

    guest: str
    uuid: str
    absence: Absence = Absence()
    is_wanted: bool = True
    """It is meant to run, apart from a switch."""
    is_held: bool = False
    """It is kept stopped for the standby."""
    damage: str = ""
    """Why its record cannot be read; ``absence`` is then empty."""


class Arrival(Record):
    """What came of starting a guest at a site."""

    guest: str
    node: str = ""
    error: str = ""
    """Why it does not run, or its service does not answer."""
    hook_error: str = ""
    service: str = ""
    """The probe that has answered."""
    outage_s: float | None = None
    """The most that it was away; not known after a loss, or an interruption."""


class Reply(Record):
    """A line of an answer: progress has only ``line``, and the last one has ``site``."""

    line: str = ""
    site: str = ""
    now: float = 0.0
    error: str = ""
    is_refused: bool = False
    """The error is one that trying again does not end."""
    taken: tuple[Taken, ...] = ()
    guests: tuple[HomeGuest, ...] = ()
    at: float = 0.0
    """The time of the backup that was made, or written."""
    arrival: Arrival | None = None
    has_twice: bool = False
    """The standby has recorded that a guest is active at both sites."""
    has_moved: bool = False
    """A guest that the request has named stays at the standby for good, and is a guest there."""
    remedies: tuple[Remedy, ...] = ()
    """Those of the error."""


def format_message(message: Record) -> str:
    """Return a message as one line of ASCII."""
    return json.dumps({"format": FORMAT, **plain(message)}, separators=(",", ":"))


def parse_message(kind: type[R], text: str) -> R:
    """Return a message, with texts that are short and safe to print. Raises ValueError."""
    try:
        values = _clean(json.loads(text))
    except (RecursionError, OverflowError, json.JSONDecodeError):
        raise ValueError("not a message of kvmha") from None
    if not isinstance(values, dict) or "format" not in values:
        raise ValueError("not a message of kvmha")
    if values["format"] != FORMAT:
        raise ValueError(f"format {values['format']!r:.20} (expected {FORMAT}: install the same kvmha at both sites)")
    message = from_plain(kind, values)
    for taken in getattr(message, "taken", ()):
        if not (NAME.fullmatch(taken.guest) and NAME.fullmatch(taken.uuid) and type(taken.turn) is int):
            raise ValueError(f"not a guest: {taken.guest:.40}")
    return message


def _clean(value: object) -> object:
    if isinstance(value, dict):
        return {_clean(key): _clean(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_clean(inner) for inner in value]
    if isinstance(value, (int, float)) and not (math.isfinite(value) and 0 <= value < 1 << 62):
        raise ValueError(f"not a time or a size: {value!r:.20}")
    return clean_text(value) if isinstance(value, str) else value


def clean_text(text: str) -> str:
    """Return a text of the other site as one line, without what a terminal would obey."""
    return "".join(letter if letter.isprintable() else " " for letter in text[:TEXT_LIMIT].replace("\n", "; "))
