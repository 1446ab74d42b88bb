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


def with_agents(path: str) -> list[str]:
    """Return the files to install for a package: kvmha-agents from the same folder too, if that is there.

    Releases up to 0.3.0 are one file, and kvmha-agents itself needs no other.
    """
    folder, name = os.path.split(path)
    agents = os.path.join(folder, f"kvmha-agents{name.removeprefix('kvmha')}")
    return [agents, path] if os.path.isfile(agents) else [path]


def package_hash(path: str) -> str:
    """Return what tells one package, with its agents, from another."""
    digest = hashlib.sha256()
    for package in with_agents(path):
        with open(package, "rb") as file:
            digest.update(file.read())
    return digest.hexdigest()
