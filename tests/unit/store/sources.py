"""What the tests of the store's tables share."""

from __future__ import annotations

import ast
import functools
from pathlib import Path

import kvmha

CHECKOUT = Path(kvmha.__file__).parent.parent


def is_part(stored, written):
    """Tell whether JSON has all of some earlier JSON, in the same order."""
    if isinstance(stored, dict) and isinstance(written, dict):
        is_ordered = list(stored) == [key for key in written if key in stored]
        return is_ordered and all(is_part(stored[key], written[key]) for key in stored)
    if isinstance(stored, list) and isinstance(written, list):
        return len(stored) == len(written) and all(map(is_part, stored, written))
    return stored == written


@functools.cache
def read_modules():
    package = CHECKOUT / "kvmha"
    paths = {str(path.relative_to(package)): path for path in sorted(package.rglob("*.py"))}
    return {name: path.read_text() for name, path in paths.items() if not name.startswith(("store/", "lab/"))}


def list_strings(source):
    """Return the strings of a module that are no docstrings."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
