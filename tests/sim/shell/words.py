"""Expand the words of a script: parameters, the output of commands, fields, and the names of files."""

from __future__ import annotations

import fnmatch
import glob
import operator
import os
import re

BREAK = None
"""Stands between the pieces of two fields. Any other piece is ``(text, is_quoted)``."""


class Unset(Exception):
    """A parameter is not set, under ``set -u``."""


def expand_text(shell, word):
    """Return a word as one text, as in an assignment."""
    return "".join(piece[0] if piece else " " for piece in _expand(shell, word, splits=False))


def expand_pattern(shell, word):
    """Return a word as a pattern of fnmatch, in which what was quoted stands for itself."""
    return _join_pattern(filter(None, _expand(shell, word, splits=False)))


def expand_fields(shell, words):
    """Return the arguments that words stand for."""
    fields = []
    pieces = []
    for piece in (piece for word in words for piece in (*_expand(shell, word, splits=True), BREAK)):
        if piece is not BREAK:
            pieces.append(piece)
        elif pieces:
            is_pattern = any(re.search(r"[*?]|\[.+\]", text) for text, is_quoted in pieces if not is_quoted)
            names = _find_files(shell.folder, _join_pattern(pieces)) if is_pattern and "f" not in shell.options else []
            fields += names or ["".join(text for text, _ in pieces)]
            pieces = []
    return fields


def _join_pattern(pieces):
    return "".join(glob.escape(text) if is_quoted else text for text, is_quoted in pieces)


def _find_files(folder, pattern):
    paths = ["/" if pattern.startswith("/") else ""]
    for part in filter(None, pattern.split("/")):
        paths = [os.path.join(path, name) for path in paths for name in _match_names(os.path.join(folder, path), part)]
    return paths


def _match_names(folder, pattern):
    if not glob.has_magic(pattern):
        return [pattern] if os.path.lexists(os.path.join(folder, pattern)) else []
    names = sorted(os.listdir(folder)) if os.path.isdir(folder) else []
    return [name for name in names if fnmatch.fnmatchcase(name, pattern) and (name[0] != "." or pattern[0] == ".")]


def _expand(shell, word, *, splits):
    for kind, is_quoted, *details in word:
        if kind == "text":
            yield details[0], is_quoted
            continue
        if kind == "output":
            value = shell.capture(details[0]).rstrip("\n")
        elif kind == "arithmetic":
            value = str(_calculate(shell, *details))
        elif details[0] == "@" and is_quoted:
            yield from [piece for argument in shell.arguments for piece in (BREAK, (argument, True))][1:]
            continue
        else:
            name, modifier, other = details
            value = shell.read_parameter(name)
            if modifier.endswith(("-", "+")):
                is_set = bool(value) if modifier[0] == ":" else value is not None
                if is_set == modifier.endswith("+"):
                    yield from [("", True)] * is_quoted
                    yield from _expand(shell, other, splits=splits)
                    continue
            elif value is None and "u" in shell.options:
                raise Unset(name)
            elif modifier:
                value = _trim(value or "", modifier, expand_pattern(shell, other))
        if is_quoted or not splits:
            yield value or "", is_quoted
        else:
            for text in re.findall(r"\s+|\S+", value or ""):
                yield BREAK if text.isspace() else (text, False)


def _calculate(shell, left, sign, right):
    numbers = (int(word if word.isdecimal() else shell.read_parameter(word) or 0) for word in (left, right))
    return {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.floordiv}[sign](*numbers)


def _trim(value, modifier, pattern):
    """Return a value without the shortest or the longest beginning or end that matches."""
    for length in sorted(range(len(value) + 1), reverse=len(modifier) == 2):
        at = length if modifier[0] == "#" else len(value) - length
        cut, rest = (value[:at], value[at:]) if modifier[0] == "#" else (value[at:], value[:at])
        if fnmatch.fnmatchcase(cut, pattern):
            return rest
    return value
