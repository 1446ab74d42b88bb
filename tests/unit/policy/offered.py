"""The public names of kvmha.policy with their signatures, as offered.txt keeps them for each release.

A release adds its own with ``python -m tests.unit.policy.offered``. No line is ever removed.
"""

from __future__ import annotations

import ast
import functools
import inspect
import pkgutil
from importlib import import_module
from inspect import Parameter, Signature
from pathlib import Path

import kvmha.policy
from kvmha.record import Record

LIST = Path(__file__).with_suffix(".txt")
PACKAGE = "kvmha.policy."
RELEASE = "release "

BY_POSITION = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
BY_NAME = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
ANY_NUMBER = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def read_releases(path=LIST):
    """Return by version the entries that it was the first to offer, such as ``pools:choose_minor(taken)``."""
    releases = {}
    for line in path.read_text().splitlines():
        if line.startswith(RELEASE):
            entries = releases.setdefault(line.removeprefix(RELEASE), [])
        else:
            entries.append(line)
    return releases


def add_release(path=LIST):
    """Append the current version, with the entries that the list lacks."""
    releases = read_releases(path)
    new = sorted(set(list_entries()).difference(*releases.values()))
    if new or kvmha.__version__ not in releases:
        with path.open("a") as file:
            print(RELEASE + kvmha.__version__, *new, sep="\n", file=file)


def list_entries():
    """Yield an entry for each public constant, function, class and member of a class."""
    for found in pkgutil.walk_packages(kvmha.policy.__path__, PACKAGE):
        place = found.name.removeprefix(PACKAGE)
        if place in ("old_names", "old_definitions"):
            continue
        module = import_module(found.name)
        for name in list_public_names(module):
            value = getattr(module, name)
            yield format_entry(f"{place}:{name}", value)
            for member in list_members(value):
                yield format_entry(f"{place}:{name}.{member}", getattr(value, member))


def list_public_names(module):
    """Return what a module defines or has in ``__all__``, without what it only imports for itself."""
    statements = ast.walk(ast.parse(Path(module.__file__).read_text()))
    imported = {(each.asname or each.name).partition(".")[0] for each in statements if isinstance(each, ast.alias)}
    own = {name for name, value in vars(module).items() if not name.startswith("_") and not inspect.ismodule(value)}
    return (own - imported - {"TYPE_CHECKING"}) | set(getattr(module, "__all__", ()))


def list_members(value):
    """Return the methods, properties and constants of a class; a record's fields are in its signature."""
    classes = [each for each in getattr(value, "__mro__", ()) if each.__module__.startswith(PACKAGE)]
    names = {name for each in classes for name in vars(each) if not name.startswith("_")}
    return names - set(getattr(value, "_fields", ()))


def find_signature(value):
    """Return how a function or class is called, with ``...`` for each default; None for other values."""
    if isinstance(value, type) and Record in value.__mro__:
        defaults = {name: ... if hasattr(value, name) else Parameter.empty for name in value._fields}
        return Signature([Parameter(name, Parameter.KEYWORD_ONLY, default=defaults[name]) for name in defaults])
    code = value.__init__ if isinstance(value, type) else inspect.unwrap(value)
    if not (inspect.isfunction(code) or inspect.ismethod(code)):
        return None
    parameters = inspect.signature(value).parameters.values()
    return Signature(
        [Parameter(each.name, each.kind, default=each.empty if is_required(each) else ...) for each in parameters]
    )


def is_required(parameter):
    return parameter.default is Parameter.empty


def format_entry(name, value):
    return f"{name}{find_signature(value) or ''}".replace("=Ellipsis", "=...")


def find_break(entry):
    """Return why a program that relies on an entry fails today, or nothing."""
    path, _, parameters = entry.removesuffix(")").partition("(")
    place, _, name = path.partition(":")
    try:
        value = functools.reduce(getattr, name.split("."), import_module(PACKAGE + place))
    except (ImportError, AttributeError):
        return "is gone"
    today = find_signature(value)
    if path == entry:
        is_kept = today is None or isinstance(value, type)
    else:
        is_kept = today is not None and takes_all_calls(today, parse_signature(parameters))
    return "" if is_kept else f"is now {format_entry(name, value)}"


def parse_signature(parameters):
    return inspect.signature(eval(f"lambda {parameters}: None"))


def takes_all_calls(new, old):
    """Tell whether each call that fits the old signature gives the same parameters their values in the new one."""

    def list_names(signature, kinds):
        return [name for name, each in signature.parameters.items() if each.kind in kinds]

    def list_required(signature):
        return {
            name for name, each in signature.parameters.items() if is_required(each) and each.kind not in ANY_NUMBER
        }

    old_positions = list_names(old, (*BY_POSITION, Parameter.VAR_POSITIONAL))
    new_positions = list_names(new, (*BY_POSITION, Parameter.VAR_POSITIONAL))
    return (
        new_positions[: len(old_positions)] == old_positions
        and set(list_names(old, BY_NAME)) <= set(list_names(new, BY_NAME))
        and set(list_names(old, ANY_NUMBER)) <= set(list_names(new, ANY_NUMBER))
        and list_required(new) <= list_required(old)
    )


if __name__ == "__main__":
    add_release()
