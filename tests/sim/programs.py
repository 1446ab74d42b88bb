"""What is installed on a simulated node: the modules of tools/ register their programs, libraries and parts here."""

from __future__ import annotations

import importlib
import pkgutil
import re

PROGRAMS = {}
SCRIPTS = []
LIBRARIES = {}
REPLACED = []
PARTS = []


class NotPlayed(BaseException):
    """The product asks for something that the simulation does not have. No handler of the product catches it."""


class Exit(BaseException):
    """A played program ends with this exit code, and these words on standard error."""

    def __init__(self, code, message=""):
        super().__init__(code, message)
        self.code = code
        self.message = message


def program(*names):
    """Register ``play(process)`` for these programs. It returns its output, its exit code, or nothing."""

    def register(play):
        PROGRAMS.update(dict.fromkeys(names, play))
        return play

    return register


def script(pattern):
    """Register ``play(process, *arguments)`` for the scripts of ``sh -c`` that have this pattern; $0 comes first."""

    def register(play):
        SCRIPTS.append((re.compile(pattern, re.DOTALL), play))
        return play

    return register


def library(name, module):
    """Have ``import name`` give this object to simulated processes."""
    LIBRARIES[name] = module


def replace(owner, name, value):
    """Replace an attribute of a module or class while a world runs."""
    REPLACED.append((owner, name, value))


def installed(part):
    """Put a part on every node."""
    PARTS.append(part)
    return part


def load():
    """Import all played tools."""
    tools = importlib.import_module("tests.sim.tools")
    for module in pkgutil.iter_modules(tools.__path__):
        importlib.import_module(f"{tools.__name__}.{module.name}")
