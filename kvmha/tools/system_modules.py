"""Bindings that only the operating system has packages of, also for a kvmha in a virtual environment."""

from __future__ import annotations

import importlib
import site
import sys

from kvmha.host import CommandMissing

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def import_from_system(name: str, package: str) -> Any:
    """Return a module, from the system's Python if ours lacks it. Raises CommandMissing, which names the package."""
    added = [folder for folder in site.getsitepackages([sys.base_prefix]) if folder not in sys.path]
    sys.path += added
    try:
        return importlib.import_module(name)
    except ImportError:
        raise CommandMissing((package,), "is not installed") from None
    finally:
        sys.path[:] = [folder for folder in sys.path if folder not in added]
