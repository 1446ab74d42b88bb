"""Which definitions of kvmha can a program reach? An upper bound, read from the source.

A function, class or constant is reached when reached code names it, through any import. A method is reached when its
class is, and reached code has an attribute of that name. ``self.name`` counts only for that class and its relatives,
and ``host.name`` for Host and its relatives.
"""

from __future__ import annotations

import ast
import collections
import functools
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parent.parent


class Module:
    """A source file: its definitions by name, and what its imported names stand for."""

    def __init__(self, name, path):
        self.name = name
        tree = ast.parse(path.read_bytes())
        self.imports = collections.defaultdict(set)
        for node in ast.walk(tree):
            if isinstance(node, ast.ImportFrom):
                for alias in node.names:
                    self.imports[alias.asname or alias.name].add(f"{node.module}.{alias.name}")
        self.definitions = {}
        for node in tree.body:
            if isinstance(node, (ast.FunctionDef, ast.ClassDef)):
                self.definitions[node.name] = node
                self.definitions.update({f"{node.name}.{each.name}": each for each in list_methods(node)})
            elif isinstance(node, (ast.Assign, ast.AnnAssign)):
                targets = ast.walk(node.targets[0] if isinstance(node, ast.Assign) else node.target)
                self.definitions.update({target.id: node for target in targets if isinstance(target, ast.Name)})
        if not name.startswith("kvmha"):
            self.definitions["__main__"] = tree

    def resolve(self, node):
        """Return the modules and definitions that a name, or a chain of attributes, stands for."""
        if isinstance(node, ast.Attribute):
            bases = [base for base in self.resolve(node.value) if isinstance(base, Module)]
            return {target for base in bases for target in resolve_name(f"{base.name}.{node.attr}")}
        return self.look_up(node.id) if isinstance(node, ast.Name) else set()

    def look_up(self, name):
        own = {Definition(self, name)} if name in self.definitions else set()
        return own | {target for dotted in self.imports.get(name, ()) for target in resolve_name(dotted)}


class Definition(collections.namedtuple("Definition", "module name")):
    """A function, a class without its methods, a method, or a constant."""

    def __str__(self):
        return f"{self.module.name}.{self.name}"

    @property
    def node(self):
        return self.module.definitions[self.name]

    @property
    def methods(self):
        return [Definition(self.module, f"{self.name}.{each.name}") for each in list_methods(self.node)]

    @property
    def lines(self):
        whole = 0 if self.name == "__main__" else self.node.end_lineno - self.node.lineno + 1
        return whole - sum(method.lines for method in self.methods)


@functools.cache
def find_module(name):
    path = CHECKOUT.joinpath(*name.split("."))
    files = filter(Path.is_file, (path / "__init__.py", path.with_suffix(".py")))
    return next((Module(name, file) for file in files), None)


def find_program(path):
    """Return an agent or a handler that is written in Python, as one definition."""
    return Definition(Module(path.name, path), "__main__")


@functools.cache
def resolve_name(dotted):
    if not dotted.startswith("kvmha."):
        return set()
    package, _, name = dotted.rpartition(".")
    return {module} if (module := find_module(dotted)) else find_module(package).look_up(name)


def list_methods(node):
    return [each for each in node.body if isinstance(each, ast.FunctionDef)] if isinstance(node, ast.ClassDef) else []


def walk(node):
    """Yield what runs of a definition: no annotations, and of a class no methods."""
    yield node
    skipped = [getattr(node, "annotation", None), getattr(node, "returns", None), *list_methods(node)]
    for child in ast.iter_child_nodes(node):
        if child not in skipped:
            yield from walk(child)


@functools.cache
def list_ancestors(cls):
    """Return a class with all its bases."""
    bases = (base for node in cls.node.bases for base in cls.module.resolve(node))
    return {cls}.union(*map(list_ancestors, bases))


def find_owner(definition, receiver):
    """Return the class of the object before a dot, if its name tells; else None."""
    name = getattr(receiver, "id", None) or getattr(receiver, "attr", "")
    if name in ("host", "_host"):
        return Definition(find_module("kvmha.host"), "Host")
    if name == "self" and "." in definition.name:
        return Definition(definition.module, definition.name.partition(".")[0])
    return None


def reach(roots, *, methods=(), without=()):
    """Return all that the roots can reach, each with the definition that leads to it.

    ``methods`` are names that are called from outside, and ``without`` names the definitions that are not entered.
    """
    callers = {}
    attributes = collections.defaultdict(dict, {name: {None: None} for name in methods})
    unread = collections.deque((root, None) for root in roots)

    def is_new(definition):
        return definition not in callers and str(definition) not in without

    def read(definition):
        for node in walk(definition.node):
            targets = definition.module.resolve(node)
            unread.extend((target, definition) for target in targets if isinstance(target, Definition))
            if isinstance(node, ast.Attribute) and not targets:
                attributes[node.attr].setdefault(find_owner(definition, node.value), definition)

    def list_calls(cls, method):
        if method.node.name.startswith("__"):
            yield method, cls
        for owner, caller in attributes[method.node.name].items():
            if owner is None or owner in list_ancestors(cls) or cls in list_ancestors(owner):
                yield method, caller

    while unread:
        while unread:
            definition, caller = unread.popleft()
            if is_new(definition):
                callers[definition] = caller
                read(definition)
        for cls in callers:
            unread.extend(call for method in filter(is_new, cls.methods) for call in list_calls(cls, method))
    return callers


def count_lines(definitions):
    """Return the lines of these definitions, by module."""
    lines = collections.Counter()
    for definition in definitions:
        lines[definition.module.name] += definition.lines
    return +lines


def format_way(callers, definition):
    caller = callers[definition]
    return f"{format_way(callers, caller)} > {definition}" if caller else str(definition)
