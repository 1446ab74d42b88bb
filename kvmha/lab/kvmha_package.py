"""Find kvmha's own Debian package, which the nodes of a lab get as a user's hosts would."""

from __future__ import annotations

import glob
import hashlib
import os

import kvmha
from kvmha.lab.plan import LabError


def find_package(path: str | None) -> str:
    """Return the path of the given package, or of the newest one that this checkout has built. Raises LabError."""
    if path is not None:
        if not os.path.isfile(path):
            raise LabError(f"--package: no such file: {path} (./dev deb builds one)")
        return os.path.abspath(path)
    checkout = os.path.dirname(os.path.dirname(os.path.abspath(kvmha.__file__)))
    built = glob.glob(f"{glob.escape(checkout)}/dist/kvmha_*_all.deb")
    if not built:
        raise LabError("no Debian package of kvmha for the nodes (give one with --package FILE, or run ./dev deb)")
    return max(built, key=os.path.getmtime)


def package_hash(path: str) -> str:
    """Return what tells one package from another."""
    with open(path, "rb") as file:
        return hashlib.sha256(file.read()).hexdigest()
