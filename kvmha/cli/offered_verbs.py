"""The verbs that people are offered, and the one that they have meant by a word that is no verb."""

from __future__ import annotations

from kvmha.policy.values.formats import format_list

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Collection, Iterator, Mapping
    from typing import Any

    Verbs = Mapping[str, Collection[str]]
    """The verbs of the top, each with those below it."""

FOR_PROGRAMS = ("kvmha cluster watch", "kvmha fence power-on", "kvmha site answer")
"""Only services and the other site call these. The reference has them; --help and Tab do not offer them."""

OBJECTS = ("guest", "node", "host", "cluster")
"""Below these, people look for the verbs of the top, as in kvmha guest migrate."""

MEANT = {
    "backup create": ("backup run",),
    "backup delete": ("backup remove",),
    "backup test": ("backup prove",),
    "cluster stop": ("cluster shutdown",),
    "cluster update": ("update run",),
    "disk delete": ("disk remove",),
    "disk migrate": ("disk move",),
    "disk resize": ("disk grow",),
    "fence test": ("fence prove",),
    "guest backup": ("backup run",),
    "guest delete": ("guest remove",),
    "guest destroy": ("guest stop",),
    "guest move": ("migrate",),
    "guest reboot": ("guest restart",),
    "guest restore": ("backup restore", "snapshot restore"),
    "guest shutdown": ("guest stop",),
    "guest snapshot": ("snapshot create",),
    "guest status": ("guest show", "status"),
    "guest suspend": ("guest pause",),
    "guest update": ("guest set", "guest edit"),
    "host add": ("node add",),
    "host list": ("status",),
    "host remove": ("node remove",),
    "host replace": ("node replace",),
    "host standby": ("drain",),
    "host unstandby": ("undrain",),
    "host update": ("update run",),
    "node check": ("host check",),
    "node list": ("status",),
    "node migrate": ("drain",),
    "node standby": ("drain",),
    "node unstandby": ("undrain",),
    "node update": ("update run",),
    "site failback": ("site back",),
    "site failover": ("site switch",),
    "snapshot delete": ("snapshot remove",),
    "snapshot revert": ("snapshot restore",),
    "standby": ("drain",),
    "unstandby": ("undrain",),
    "vm": ("guest",),
}
"""By the words that were typed, where no rule finds the right ones. Most are those of virsh and pcs."""


def list_offered(parser: argparse.ArgumentParser, verbs: Any) -> list[argparse.Action]:
    """Return those of a parser's verbs that are for people; one without a help text is for kvmha itself."""
    return [choice for choice in verbs._choices_actions if f"{parser.prog} {choice.dest}" not in FOR_PROGRAMS]


def format_hint(parent: str, word: str, siblings: Collection[str], verbs: Verbs) -> str:
    """Return the question for a word that is none of the ``siblings`` below a verb, or below none; or nothing."""
    import difflib

    if (parent, word) == ("drbd", "convert"):
        return "that is a verb of kvmha 0.4, to be run before the upgrade"
    meant = MEANT.get(f"{parent} {word}".strip()) or tuple(_find_elsewhere(parent, word, verbs))
    if not meant:
        meant = tuple(f"{parent} {close}".strip() for close in difflib.get_close_matches(word, siblings, 1, 0.8))
    return f"did you mean {format_list((f'kvmha {words}' for words in meant), 'or')}?" if meant else ""


def _find_elsewhere(parent: str, word: str, verbs: Verbs) -> Iterator[str]:
    if not parent:
        yield from (f"{verb} {word}" for verb, below in verbs.items() if word in below)
    elif parent in OBJECTS and word in verbs and word != parent:
        yield word
