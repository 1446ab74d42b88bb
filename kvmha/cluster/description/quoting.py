"""Quote values for a shell, crmsh, an XML comment or sed."""

from __future__ import annotations

import re
import shlex
import textwrap
from collections.abc import Sequence
from typing import Any

import markupsafe

from kvmha.record import Record
from kvmha.tools.pacemaker.cib import Expression

WIDTH = 116
CRM_WORD = re.compile(r"[A-Za-z0-9@%+=:,./_^~-]+")


class Raw(str):
    """Text that is shell already."""

    __slots__ = ()


def shell_word(value: object) -> str:
    """Return a value as one word of a POSIX shell, unless it is shell already."""
    return value if isinstance(value, Raw) else shlex.quote(str(value))


def shell_comment(text: str) -> Raw:
    """Return a text as lines of comment for a shell, crmsh or a configuration file."""
    return Raw("\n".join(textwrap.wrap(text, WIDTH, initial_indent="# ", subsequent_indent="#   ")))


LINE_STARTS = {
    "constraint": {"score": "", "score-attribute": "", "set": "    ", "setoptions": "    "},
    **dict.fromkeys(("resource", "stonith"), dict.fromkeys(("op", "meta", "clone", "--no-default-ops"), "        ")),
}
"""By section of pcs, the options that begin a line of a script, with the blanks before them."""


def pcs_words(argv: Sequence[str]) -> Raw:
    """Return a command of pcs, without the program, as shell; each parameter of a new resource has a line."""
    starts = LINE_STARTS.get(argv[1], {})
    parameters = range(5, argv.index("op")) if "op" in starts and "op" in argv else ()
    text = ""
    for number, word in enumerate(argv[1:], 1):
        start = "        " if number in parameters else starts.get(word.partition("=")[0])
        text += " " if start is None else f" \\\n{start}"
        # Quoted in any case: what looks like the shell's keyword, and the attribute that a rule asks for.
        is_quoted = word == "then" or argv[number - 1] in ("defined", "not_defined")
        text += f"'{shell_word(word)}'" if is_quoted else shell_word(word)
    return Raw(text[1:])


def crm_value(value: str) -> str:
    """Return a value as crmsh takes it: bare, or in the quotes that it does not hold itself."""
    if CRM_WORD.fullmatch(value):
        return value
    if '"' not in value and "\\" not in value:
        return f'"{value}"'
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def quote_for_crm(value: Any) -> Any:
    """Return a record with its values as crmsh takes them, and scores in their short form."""
    if isinstance(value, Expression) or not value:
        return value
    if isinstance(value, Record):
        fields = {name: quote_for_crm(getattr(value, name)) for name in value._fields}
        short = {"score": fields["score"].replace("INFINITY", "inf")} if "score" in fields else {}
        return value.replace(**fields | short)
    if isinstance(value, tuple):
        return tuple(map(quote_for_crm, value))
    if isinstance(value, dict):
        return {name: quote_for_crm(inner) for name, inner in value.items()}
    return crm_value(value)


def crmsh_words(argv: Sequence[str]) -> str:
    """Return a command of crm configure, its values quoted, as its file has it: each part of a primitive on a line."""
    starts = ("params", "op", "meta", "utilization") if argv[2] == "primitive" else ()
    return argv[2] + "".join(f" \\\n    {word}" if word in starts else f" {word}" for word in argv[3:])


def xml_comment(text: str) -> markupsafe.Markup:
    """Return a text for an XML comment, which must not contain two dashes."""
    return markupsafe.Markup(re.sub(r"-(?=-)", "- ", text))


def sed_line(value: str, mark: str) -> Raw:
    """Return the sed command that replaces a quoted mark in XML by a value."""
    text = re.sub(r"([&|\\])", r"\\\1", str(markupsafe.escape(value)))
    return Raw('s|"{}"|"{}"|'.format(mark.replace(".", r"\."), text))


FILTERS = {
    "placed": sed_line,
    "remark": shell_comment,
    "raw": Raw,
    "crm": crm_value,
    "comment": xml_comment,
}
