"""The guests whose images have the state before a restore. Without this note no timer would look into them."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties

BLOCK = "kvmha-undo-snapshots"
PREFIX = f"{BLOCK}-"


class Note(Record):
    """A guest's last restore."""

    at: int
    node: str
    """It has made the snapshot, and so reaches the images."""


def read(live: Cib) -> dict[str, Note]:
    """Return the notes by guest."""
    notes = {}
    for name, text in own_properties.read(live, BLOCK).items():
        at, _, node = text.partition(" ")
        notes[name.removeprefix(PREFIX)] = Note(at=int(at) if at.isdigit() else 0, node=node)
    return notes


def write(root: Element, guest: str, note: Note) -> None:
    """Note a restore, in place of an earlier one."""
    _write(root, {**read(cib.read_records(root)), guest: note})


def remove(root: Element, guest: str, note: Note) -> None:
    """Remove a note, unless a later restore has replaced it."""
    notes = read(cib.read_records(root))
    _write(root, {name: own for name, own in notes.items() if (name, own) != (guest, note)})


def _write(root: Element, notes: dict[str, Note]) -> None:
    own_properties.write(root, BLOCK, {PREFIX + guest: f"{note.at} {note.node}" for guest, note in notes.items()})
