"""xorriso, which makes ISO images."""

from __future__ import annotations

from collections.abc import Mapping

PROGRAM = "xorriso"


def make_argv(path: str, volume: str, files: Mapping[str, str]) -> tuple[str, ...]:
    """Return the command that makes an image of files, by name in the image and path."""
    grafts = (f"{name}={file}" for name, file in files.items())
    return (PROGRAM, "-as", "mkisofs", "-quiet", "-o", path, "-V", volume, "-J", "-R", "-graft-points", *grafts)
