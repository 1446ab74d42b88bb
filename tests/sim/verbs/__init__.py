"""The cases of the driver. Each module has ``CASES``."""

from __future__ import annotations

import importlib
import pkgutil


def find_cases():
    names = (module.name for module in pkgutil.iter_modules(__path__))
    return [case for name in names for case in importlib.import_module(f"{__name__}.{name}").CASES]
