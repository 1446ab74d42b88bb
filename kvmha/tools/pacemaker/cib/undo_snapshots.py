"""The guests whose images have the state before a restore. Without this note no timer would look into them."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.store.blocks import UNDO_SNAPSHOTS
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties


class Note(Record):
    """A guest's last restore."""

    at: int
    node: str
    """It has made the snapshot, and so reaches the images."""


def read(live: Cib | Element) -> dict[str, Note]:
    """Return the notes by guest."""
    notes = {}
    for guest, text in UNDO_SNAPSHOTS.list_texts(own_properties.read(live, UNDO_SNAPSHOTS)).items():
        at, _, node = text.partition(" ")
        notes[guest] = Note(at=int(at) if at.isdigit() else 0, node=node)
    return notes


def write(root: Element, guest: str, note: Note) -> None:
    """Note a restore, in place of an earlier one."""
    own_properties.put(root, UNDO_SNAPSHOTS, guest, f"{note.at} {note.node}")


def remove(root: Element, guest: str, note: Note) -> None:
    """Remove a note, unless a later restore has replaced it."""
    if read(root).get(guest) == note:
        own_properties.put(root, UNDO_SNAPSHOTS, guest, "")
