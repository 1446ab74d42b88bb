"""The remedies of a status that a program may offer to run.

Invariant: a command is given only if it is kvmha's, whole, and meant for this node.
"""

from __future__ import annotations

import contextlib
import functools
import io
from collections.abc import Iterator
from typing import Any

from kvmha.cli import main
from kvmha.remedy import Remedy, remedies_of

ONLY_SHOW = ("--dry-run", "--show", "alerts")
"""With one of these a verb that has a dry run changes nothing."""


def add_commands(status: dict[str, Any], node: str) -> None:
    """Give each point and cause of ``format_status`` its ``commands`` for a node; ``key`` is the text with each."""
    for point in (*status["points"], *status.get("causes", ())):
        point["commands"] = [
            {"key": key, **command} for key in ("said", "remedy") for command in list_commands(point[key], node)
        ]


def list_commands(text: str, node: str) -> Iterator[dict[str, Any]]:
    """Yield each command that a text carries for a node: its ``words``, its ``text``, and ``at`` which letter that is.

    ``is_change`` tells that it has a dry run, and ``confirm`` what its --confirm means, if it has that.
    """
    end = 0
    for remedy in remedies_of(text):
        # The same command may stand there for another node too.
        at = text.find(remedy.command, end)
        if at < 0:
            continue
        end = at + len(remedy.command)
        words = _select_words(remedy) if remedy.is_for(node) else ()
        if words and (options := _parse(words)) is not None:
            yield {
                "text": remedy.command,
                "at": at,
                "words": list(words),
                "is_change": "--dry-run" in options and not set(ONLY_SHOW) & set(words),
                "confirm": options.get("--confirm", ""),
            }


def _select_words(remedy: Remedy) -> tuple[str, ...]:
    """Return the arguments for kvmha; none for another program, or if a person has to fill in a blank."""
    if remedy.words[:2] == ("kvmha", "migrate") and remedy.blanks == remedy.words[-1:]:
        # Without a target, migrate chooses one.
        return remedy.words[1:-1]
    return remedy.words[1:] if remedy.words[:1] == ("kvmha",) and not remedy.blanks else ()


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
