"""kvmha --ask: what somebody who may only watch gets to know. sudo runs this as root, through cockpit/ask.

Invariant: only a command of ``QUESTIONS`` runs, word for word, and it changes nothing and names no file. What it
prints passes ``hide_secrets``. To add a question, add its line.
"""

from __future__ import annotations

import _thread
import contextlib
import io
import json
import os
import re
import signal
import stat
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Any, TextIO

from kvmha.errors import UserError
from kvmha.policy.cluster.secret_names import HIDDEN, hide_addresses, is_secret

# Not kvmha log: nobody answers for what other programs write to the journal.
QUESTIONS = (
    "status",
    "status --json",
    "status --watch --json",
    "whatif kill NAME --json",
    "incidents --limit NUMBER --json",
    "incidents NAME",
    "update status",
    "tasks",
    "tasks --json",
    "tasks --limit NUMBER --json",
    "tasks --guest NAME --limit NUMBER --json",
    "guest list",
    "guest list --json",
    "guest list --load --json",
    "guest bridges --json",
    "guest show NAME --json",
    "guest load NAME --watch --json",
    "guest load --watch --json",
    "image list --json",
    "pool list --json",
    "disk list NAME --json",
    "snapshot list NAME --json",
    "backup list NAME --json",
)

BLANKS = {"NAME": re.compile(r"\w[\w.-]{0,199}"), "NUMBER": re.compile(r"[0-9]{1,4}")}
"""What may stand for these words: never an option, and never a path."""

LEFT_OUT = ("xml",)
"""Keys of JSON. A definition can have passwords anywhere, as in sysinfo or QEMU's arguments."""


def is_question(words: Sequence[str]) -> bool:
    """Tell whether these arguments of kvmha are one of the questions."""
    return any(
        len(form) == len(words)
        and all(BLANKS[part].fullmatch(word) if part in BLANKS else part == word for part, word in zip(form, words))
        for form in map(str.split, QUESTIONS)
    )


def answer(words: list[str], run: Callable[[list[str]], int]) -> int:
    """Have ``run`` do a question, and return its exit code. Raises UserError for any other command."""
    if not is_question(words):
        listed = "".join(f"\n    {question}" for question in QUESTIONS)
        raise UserError(f"you may only watch (ask an administrator, or run one of these commands):{listed}")
    if "--watch" in words:
        _end_with_input()
    out = _Lines(sys.stdout, _hide_in_json if "--json" in words else hide_addresses)
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(_Lines(sys.stderr, hide_addresses)):
        return run(words)


def hide_secrets(value: Any, *, is_hidden: bool = False) -> Any:
    """Return values of JSON without definitions, logins and paths of URLs, and texts below a name such as password."""
    if isinstance(value, dict):
        return {
            hide_addresses(key): hide_secrets(inner, is_hidden=is_hidden or is_secret(key))
            for key, inner in value.items()
            if key not in LEFT_OUT
        }
    if isinstance(value, list):
        return [hide_secrets(inner, is_hidden=is_hidden) for inner in value]
    if isinstance(value, str) and value:
        return HIDDEN if is_hidden else hide_addresses(value)
    return value


def _hide_in_json(text: str) -> str:
    return json.dumps(hide_secrets(json.loads(text))) + "\n"


class _Lines(io.TextIOBase):
    """A stream that changes what is written, each time that it ends with a newline: once for each print."""

    encoding = "utf-8"

    def __init__(self, stream: TextIO, change: Callable[[str], str]) -> None:
        self._stream = stream
        self._change = change
        self._text = ""

    def write(self, text: str) -> int:
        self._text += text
        if text.endswith("\n"):
            whole = self._text
            self._text = ""
            self._stream.write(self._change(whole))
            self._stream.flush()
        return len(text)


def _end_with_input() -> None:
    """Be interrupted when the program that asks closes our input: it may send no signal to a process of root."""

    def wait() -> None:
        with contextlib.suppress(OSError):
            while os.read(0, 4096):
                pass
        _thread.interrupt_main()

    mode = os.fstat(0).st_mode
    if stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode):
        # What a shell has started in the background ignores the signal, and so would this process.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        threading.Thread(target=wait, daemon=True).start()
