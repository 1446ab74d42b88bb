"""The commands of kvmha within the sentences of a status, for a program that offers to run them.

Invariant: a command is given only if kvmha's parser takes it, and its sentence does not send the reader to another
node or site with it.
"""

from __future__ import annotations

import contextlib
import functools
import io
import re

from kvmha.cli import main

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterator
    from typing import Any

CLAUSE = re.compile(r"\bkvmha ((?:(?!kvmha )[^;,():])+)")

VALUE = re.compile(r"--[a-z-]+|[a-z.-]+=\S+|(?:[hsv]|xv)d[a-z]{1,2}|\+?[0-9][\w.]*|kill|cut")
"""What is an argument beside the names of the cluster: an option, a field, a disk's target, a number, an event."""

ELSEWHERE = ("at", "on", "there")

ONLY_SHOW = ("--dry-run", "--show", "alerts")
"""With one of these a verb that has a dry run changes nothing."""


def add_commands(status: dict[str, Any]) -> None:
    """Give each point of a status as JSON its ``commands``; ``key`` says which of its texts has each."""
    names = {each["name"] for key in ("guests", "nodes", "pools") for each in status.get(key, ())}
    for point in status["points"]:
        # Beside a remedy, a sentence may quote an agent or another program.
        keys = ("said", "remedy") if not point["remedy"] or point["name"] == "fencing" else ("remedy",)
        point["commands"] = [{"key": key, **each} for key in keys for each in find_commands(point[key], names)]


def find_commands(text: str, names: Collection[str]) -> Iterator[dict[str, Any]]:
    """Yield each command: its ``text`` as it stands there, and its ``words``.

    ``is_change`` tells that it has a dry run, and ``confirm`` what its --confirm means, if it has that.
    """
    for clause in CLAUSE.findall(text):
        words = clause.split()
        end = 1 + bool(words and words[0] in main.WITH_SUBVERBS)
        while end < len(words) and (words[end] in names or VALUE.fullmatch(words[end])):
            end += 1
        following = "".join(words[end : end + 1])
        # A blank such as NODE may only be left out at the end.
        if following in ELSEWHERE or (following.isupper() and words[end + 1 :]):
            continue
        if words and (options := _parse(tuple(words[:end]))) is not None:
            yield {
                "text": " ".join(("kvmha", *words[: end + following.isupper()])), "words": words[:end],
                "is_change": "--dry-run" in options and not set(ONLY_SHOW) & set(words[:end]),
                "confirm": options.get("--confirm", ""),
            }  # fmt: skip


@functools.lru_cache(maxsize=100)
def _parse(words: tuple[str, ...]) -> dict[str, str] | None:
    """Return the help of a command's options; None if it is no command."""
    parser: Any = main.make_parser(list(words))
    quiet = io.StringIO()
    with contextlib.suppress(SystemExit), contextlib.redirect_stderr(quiet), contextlib.redirect_stdout(quiet):
        parser.parse_args(words)
        for word in words:
            parser = parser.verbs.choices.get(word, parser) if parser.verbs else parser
        return {name: action.help for name, action in parser._option_string_actions.items()}
    return None
