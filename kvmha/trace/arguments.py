"""A command line as a trace shows it: without documents, free text, and the values of secret names."""

from __future__ import annotations

import re
import shlex

from kvmha.policy.cluster.secret_names import HIDDEN, hide_addresses, is_secret

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

WORD_LIMIT = 200
SCRIPT_LIMIT = 100
"""Characters that are shown of an argument, and of a script of ours."""

FREE_TEXT = ("key", "cookie", "header", "extra-args", "kernel_args", "sysinfo", "qemu-commandline", "xml", "metadata")
"""Options and settings of Ceph, nbdkit and virt-install that can hold a secret under any name."""

NAMING = ("--name", "--set-parameter")
"""Options of Pacemaker's tools that name what a later argument is the value of."""

_SETTING = re.compile(r"([\w-]+)=")
_DOCUMENT = re.compile(r'[\s<{"]|[\w+/=-]{80}')
"""Free text, XML, JSON, or any of them in base64."""
_LOGIN = re.compile(r"(?<=://).*@")
_QUERY = re.compile(r"(://[^?]*\?).*")


def format_command(words: Sequence[str]) -> str:
    """Return a command as one line."""
    return " ".join(map(_quote, _hide_in_command(words)))


def hide_in_word(word: str) -> str:
    """Return an argument up to where a secret may begin."""
    if "://" in word and _DOCUMENT.search(word):
        # A password with a blank in it would not be known as a part of its URL.
        return HIDDEN
    word = _QUERY.sub(rf"\1{HIDDEN}", _LOGIN.sub(f"{HIDDEN}@", hide_addresses(word)))
    head = word[:WORD_LIMIT]
    ends = [setting.end() for setting in _SETTING.finditer(head) if _is_hidden(setting[1])]
    if _DOCUMENT.search(word) and not word.startswith("/"):
        first = _SETTING.match(head)
        ends.append(first.end() if first else 0)
    return _cut(word, min(ends, default=WORD_LIMIT))


def _hide_in_command(words: Sequence[str]) -> Iterator[str]:
    before = ("", "")
    for word in words:
        last = before[1]
        if last.rpartition("/")[2] == "sshpass" or (before[0] in NAMING and is_secret(last)):
            yield HIDDEN
            return
        if before == ("sh", "-c"):
            # Our scripts take their secrets on standard input. A user's command is run by "/bin/sh".
            yield _cut(" ".join(hide_addresses(word).split()), SCRIPT_LIMIT)
        elif before == ("/bin/sh", "-c") or _is_hidden_value(last, word):
            yield HIDDEN
        else:
            yield hide_in_word(word)
        before = (last, word)


def _is_hidden_value(option: str, word: str) -> bool:
    if not option.startswith("-") or "=" in option:
        return False
    return is_secret(option) if word.startswith("--") else _is_hidden(option)


def _quote(word: str) -> str:
    """Quote for a shell, so that an XPath with its apostrophes stays readable."""
    return f'"{word}"' if "'" in word and not re.search(r'["$`\\!]', word) else shlex.quote(word)


def _is_hidden(name: str) -> bool:
    return is_secret(name) or name.lstrip("-") in FREE_TEXT


def _cut(text: str, length: int) -> str:
    return text if len(text) <= length else text[:length] + HIDDEN
