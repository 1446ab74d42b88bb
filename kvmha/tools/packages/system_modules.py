"""Bindings that only the operating system has packages of, also for a kvmha in a virtual environment."""

from __future__ import annotations

import importlib
import sys
from typing import Any

from kvmha.host import CommandMissing

VERSION = "{}.{}".format(*sys.version_info)

FOLDERS = ("/usr/lib/python3/dist-packages", f"/usr/lib64/python{VERSION}/site-packages")
"""Where Debian has them, and RHEL and SLES."""


def import_from_system(name: str, package: str) -> Any:
    """Return a module, from the system's Python if ours lacks it. Raises CommandMissing, which names the package."""
    added = [folder for folder in FOLDERS if folder not in sys.path]
    sys.path += added
    try:
        return importlib.import_module(name)
    except ImportError:
        raise CommandMissing((package,), f"is not installed for Python {VERSION}") from None
    finally:
        sys.path[:] = [folder for folder in sys.path if folder not in added]
