"""Stop a resource on purpose, and let it run again: by the meta attribute that pcs and crmsh use for that too."""

from __future__ import annotations

from typing import Final

from kvmha.tools.pacemaker.cib import Cib, Element, Resource, editor, stopped_backups

NAME = "target-role"
STOPPED: Final = "Stopped"
STARTED: Final = "Started"

LEAVING = "kvmha-leaving"
"""The meta attribute that marks a resource as kept stopped (kept_stopped.py); its value is the note."""


def is_stopped(live: Cib, resource: Resource) -> bool:
    """Tell whether a resource is to be stopped: by its own target-role, or by one that it inherits."""
    return live.effective(resource).meta.get(NAME, "").lower() == STOPPED.lower()


def write(root: Element, resource: str, role: str | None) -> None:
    """Set a resource's own target-role, or remove it. The block of ``kept_stopped`` stays as it is, and counts more."""
    element = editor.require_element(root, resource)
    kept = editor.find_element(root, f"{resource}-{LEAVING}")
    place = 0 if kept is None else element.index(kept)
    if kept is not None:
        element.remove(kept)
    editor.set_value(root, element, "meta_attributes", NAME, role)
    if kept is not None:
        element.insert(place, kept)
    if role != STOPPED:
        stopped_backups.mark_changed(root, resource)
