"""Devices that expose a guest or its data: a screen without a password, and a cache that ignores flushes."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.remedy import about
from kvmha.tools.domain import disk_elements, graphics_passwords, screens
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition


def find_objections(name: str, new: StoredDefinition, previous: StoredDefinition | None) -> list[str]:
    """Return what speaks against a guest's definition. What it has had before is left to the status."""
    known = set(_describe(previous)) if previous is not None else set()
    return [about(name, problem) for problem in _describe(new) if problem not in known]


def _describe(stored: StoredDefinition) -> Iterator[str]:
    xml = graphics_passwords.put_back(stored.xml, stored.passwords)
    for screen in screens.list_open_screens(xml):
        who = "every user of its node" if screens.is_local(screen) else "everybody who reaches its node"
        yield (
            f"its {screen.get('type')} screen listens without a password: {who} can see it, and type "
            f"(in <graphics>, write {screens.NO_LISTENER} in place of port and address)"
        )
    for target in disk_elements.find_unsafe_caches(xml):
        yield f"{target}: {disk_elements.LOSES_WRITES} (write cache='none')"
