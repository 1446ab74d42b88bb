"""Have a definition follow the folder of a pool that has got a new path."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.disks.pools import PoolDisk
from kvmha.tools.domain.editor import DomainEditor


def follow_paths(xml: str, disks: Mapping[str, PoolDisk]) -> str:
    """Return a definition in which these disks have their paths of now, also as images below others."""
    paths = {path: disk.source for disk in disks.values() for path in disk.earlier}
    if not paths:
        return xml
    editor = DomainEditor(xml)
    for source in editor.find("devices/disk//source[@file]"):
        path = source.get("file", "")
        source.set("file", paths.get(path, path))
    return editor.xml
