"""The records that a decision can hold, found by the annotations of the deciding functions and of the records."""

from __future__ import annotations

import ast
import functools
import inspect
from importlib import import_module

from kvmha.record import Record


def find_records(*roots: object) -> set[type[Record]]:
    """Return the records among these functions and records, and all that their annotations lead to."""
    seen = set()
    unread = list(roots)
    while unread:
        holder = unread.pop()
        if holder not in seen:
            seen.add(holder)
            unread.extend(_list_annotated(holder))
    return set(filter(_is_record, seen))


def _is_record(value):
    return inspect.isclass(value) and Record in getattr(value, "__mro__", ())


def _list_annotated(holder):
    for part in holder.__mro__ if _is_record(holder) else (holder,):
        for annotation in getattr(part, "__annotations__", {}).values():
            yield from _resolve(part.__module__, ast.parse(annotation, mode="eval").body)


def _resolve(module, node):
    """Yield the records in an annotation. It is not evaluated, as most names are there for the type checker only."""
    if isinstance(node, ast.Name):
        yield from _look_up(module, node.id)
    elif isinstance(node, ast.Attribute):
        source = _read_names(module).get(ast.unparse(node.value))
        if isinstance(source, tuple):
            yield from _look_up(".".join(source), node.attr)
    else:
        for child in ast.iter_child_nodes(node):
            yield from _resolve(module, child)


def _look_up(module, name):
    value = getattr(import_module(module), name, None)
    source = _read_names(module).get(name)
    if _is_record(value):
        yield value
    elif isinstance(source, tuple):
        yield from _look_up(*source)
    elif source is not None:
        yield from _resolve(module, source)


@functools.cache
def _read_names(module):
    """Return the module and name of what a module imports from kvmha, and the expression of each alias."""
    names = {}
    for statement in ast.parse(inspect.getsource(import_module(module))).body:
        for node in statement.body if isinstance(statement, ast.If) else (statement,):
            if isinstance(node, ast.ImportFrom) and node.module.startswith("kvmha"):
                names.update((alias.asname or alias.name, (node.module, alias.name)) for alias in node.names)
            elif isinstance(node, ast.Assign) and isinstance(node.value, (ast.Subscript, ast.BinOp, ast.Name)):
                names[ast.unparse(node.targets[0])] = node.value
    return names
