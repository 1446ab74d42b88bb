"""The cases of the driver. Each module has ``CASES``."""

from __future__ import annotations

import importlib
import pkgutil

STORAGE = ("backups", "disks", "pair")
"""The modules with about half of all crash points."""


def find_cases(is_wanted=lambda _module: True):
    names = (module.name for module in pkgutil.iter_modules(__path__) if is_wanted(module.name))
    return [case for name in names for case in importlib.import_module(f"{__name__}.{name}").CASES]
