"""The cases of the driver. Each module has ``CASES``."""

from __future__ import annotations

import importlib
import pkgutil


def find_cases():
    modules = (importlib.import_module(f"{__name__}.{module.name}") for module in pkgutil.iter_modules(__path__))
    return [case for module in modules for case in getattr(module, "CASES", ())]
