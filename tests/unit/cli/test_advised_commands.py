"""Each command of kvmha that a text of the source names passes the real parser."""

from __future__ import annotations

import ast
import functools
import re
import shlex
from pathlib import Path

import pytest

import kvmha
from kvmha.cli import main

UNKNOWN = "\N{HORIZONTAL ELLIPSIS}"
"""What stands for a value that the source computes."""

ARGUMENT = rf"--[a-z-]+|[^\s;,():`]*[{UNKNOWN}=/][^\s;,():`]*|[A-Z]{{2,}}\b|cluster\.yaml|\d\w*"

MENTION = re.compile(rf"kvmha ({'|'.join(main.VERBS)})(?![\w-])( [a-z][a-z-]*)?((?: (?:{ARGUMENT}))*)")

MAY_HAVE_SPACES = re.compile(r"(path|file|folder|script|description|repository|(identity|definition)\.name)\b")
"""Values that ``advise`` would split if they stood in a line."""

PROSE = ("kvmha disk cannot", "kvmha lab go", "kvmha update in", "kvmha update installs")
"""Here the word after a verb is English."""


class Refused(Exception):
    pass


@pytest.fixture(autouse=True)
def _take_unknown_values(monkeypatch):
    convert = main.Parser._get_value
    check = main.Parser._check_value

    def is_unknown(word):
        return isinstance(word, str) and (UNKNOWN in word or word.isupper())

    def refuse(_parser, message):
        raise Refused(message)

    monkeypatch.setattr(main.Parser, "_get_value", lambda *args: args[2] if is_unknown(args[2]) else convert(*args))
    monkeypatch.setattr(main.Parser, "_check_value", lambda *args: is_unknown(args[2]) or check(*args))
    monkeypatch.setattr(main.Parser, "error", refuse)


@functools.cache
def parser_of(verb):
    return main.make_parser([verb])


def find_error(words):
    """Return what the parser has against the words after kvmha. A computed verb is left to the simulation."""
    if UNKNOWN in words[: 2 if words[0] in main.WITH_SUBVERBS else 1] or "--help" in words:
        return ""
    try:
        parser_of(words[0]).parse_args(words)
    except Refused as refusal:
        # Computed words at the end may be options.
        return "" if re.fullmatch(f"unrecognized arguments:( {UNKNOWN})+", str(refusal)) else str(refusal)
    return ""


def text_of(node):
    if isinstance(node, ast.JoinedStr):
        return "".join(map(text_of, node.values))
    if isinstance(node, (ast.Tuple, ast.List)):
        return " ".join(map(text_of, node.elts))
    is_text = isinstance(node, ast.Constant) and isinstance(node.value, str)
    return re.sub(r"\{\w*\}", UNKNOWN, node.value) if is_text else UNKNOWN


def find_split_values(line):
    parts = line.values if isinstance(line, ast.JoinedStr) else ()
    values = (ast.unparse(each.value) for each in parts if isinstance(each, ast.FormattedValue))
    return [value for value in values if MAY_HAVE_SPACES.search(value) and not value.startswith("shlex.")]


def find_errors(node, *, in_refusal=False):
    """Yield line and mistake. A remedy is a whole command; another text may name one without its arguments."""
    if isinstance(node, (ast.JoinedStr, ast.Constant)):
        text = text_of(node)
        if in_refusal and re.search(r"(\(|\brun |\bsee )" + MENTION.pattern, text):
            yield node.lineno, f"{text}: its remedy is no value (use advise)"
        for verb, word, arguments in MENTION.findall(text):
            # After a verb that has no verbs below it, a word may be English.
            command = verb if word and verb not in main.WITH_SUBVERBS else verb + word + arguments
            error = "" if f"kvmha {verb}{word}" in PROSE else find_error(command.split())
            if error and not re.search("required|expected one argument", error):
                yield node.lineno, f"kvmha {command}: {error}"
        return
    children = list(ast.iter_child_nodes(node))
    if isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("advise", "advise_step"):
        children.remove(node.args[0])
        command = text_of(node.args[0])
        for value in find_split_values(node.args[0]):
            yield node.lineno, f"{command}: {value} may have spaces (give advise the words)"
        if command.startswith("kvmha ") and (error := find_error(shlex.split(command)[1:])):
            yield node.lineno, f"{command}: {error}"
    for child in children:
        is_docstring = isinstance(child, ast.Expr) and isinstance(child.value, ast.Constant)
        if not is_docstring:
            yield from find_errors(child, in_refusal=in_refusal or isinstance(node, ast.Raise))


def test_each_command_in_the_source_passes_the_parser():
    root = Path(kvmha.__file__).parent
    errors = []
    for path in sorted(root.rglob("*.py")):
        source = path.read_text(encoding="utf-8")
        if "advise" in source or MENTION.search(source):
            errors += [f"{path.relative_to(root)}:{line}: {error}" for line, error in find_errors(ast.parse(source))]
    assert not errors, "\n".join(errors)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('advise(f"kvmha guest add {path}")', "path may have spaces"),
        ('advise("kvmha cluster apply")', "required: cluster.yaml"),
        ('advise(f"kvmha stop {guest}")', "invalid choice"),
        ('advise_step(("kvmha", "guest", "stop", guest, "--hard"))', "unrecognized arguments: --hard"),
        ('print(f"{guest}: is down (kvmha guest boot {guest} starts it)")', "invalid choice"),
        ('print("see kvmha status --long")', "unrecognized arguments: --long"),
        ('raise UserError("has failed (see kvmha status)")', "use advise"),
    ],
)
def test_a_wrong_command_is_found(source, expected):
    ((_, error),) = find_errors(ast.parse(source))
    assert expected in error
