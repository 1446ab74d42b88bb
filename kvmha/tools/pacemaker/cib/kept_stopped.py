"""Keep resources stopped for a removal, a restore or another site, by a block that leaves their settings alone."""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.errors import UserError
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.tools.pacemaker.cib import Element, editor, stopped_backups
from kvmha.tools.pacemaker.cib.target_role import LEAVING

REMOVAL = "true"
"""The note of a stop that precedes a removal."""

LOGIN = "login"
"""The note while a new login or address is written to the disks of a guest."""

SITE = "site:"
"""What the note of a guest begins with that runs at another site, or is on its way there."""

LAST_BACKUP = "kvmha-last-backup"
"""The meta attribute with the id of the backup that has exactly what the disks of such a guest hold."""

SNAPSHOT = "kvmha-restored-snapshot"
"""The meta attribute with the arguments that continue an interrupted kvmha snapshot restore: its id, and an option."""

UNDO = "kvmha-undo"
"""The meta attribute with an ``Undo``, as words."""


class Undo(Record):
    """How a restore that has not ended is taken back."""

    snapshot: str = ""
    """The id of the one with the old state; empty while nothing is written."""
    at: int = 0
    nodes: tuple[str, ...] = ()
    """Those that can restore it, in the order in which they are to."""


def stop_resources(
    root: Element, names: Iterable[str], *, note: str = REMOVAL, snapshot: str = "", undo: Undo | None = None
) -> None:
    """Stop resources, by a block of their own that ``cancel_stop`` removes; ``note`` is kept there, and says why."""
    for name in names:
        # Each command that writes to the disks of a stopped guest passes here first.
        stopped_backups.mark_changed(root, name)
        element = editor.find_element(root, name)
        if element is not None and not is_kept_stopped(root, name):
            values = {"target-role": "Stopped", LEAVING: note, **({SNAPSHOT: snapshot} if snapshot else {})}
            if undo is not None:
                values[UNDO] = " ".join((str(undo.at), undo.snapshot, *undo.nodes)).strip()
            editor.add_block(root, element, "meta_attributes", f"{name}-{LEAVING}", "INFINITY", values)


def is_kept_stopped(root: Element, name: str) -> bool:
    """Tell whether ``stop_resources`` has stopped a resource, and nobody has cancelled that yet."""
    return editor.find_element(root, f"{name}-{LEAVING}") is not None


def read_stop_note(root: Element, name: str) -> str:
    """Return the note with which ``stop_resources`` has stopped a resource; nothing if it has not."""
    return _read_value(root, name, LEAVING)


def read_snapshot(root: Element, name: str) -> str:
    """Return the ``snapshot`` that ``stop_resources`` was given."""
    return _read_value(root, name, SNAPSHOT)


def read_undo(root: Element, name: str) -> Undo | None:
    """Return the ``undo`` that ``stop_resources`` was given."""
    words = _read_value(root, name, UNDO).split()
    if not words or not words[0].isdigit():
        return None
    return Undo(at=int(words[0]), snapshot="".join(words[1:2]), nodes=tuple(words[2:]))


def find_way_back(root: Element, name: str) -> Undo | None:
    """Return the ``undo`` with which a restore of a guest begins; None if its old state is lost already."""
    return Undo() if read_stop_note(root, name) in ("", REMOVAL, LOGIN) else read_undo(root, name)


def read_stop_notes(root: Element) -> dict[str, str]:
    """Return the notes of all resources that ``stop_resources`` has stopped."""
    pairs = root.iterfind(f"configuration/resources//nvpair[@name='{LEAVING}']")
    return {pair.get("id", "").removesuffix(f"-{LEAVING}-{LEAVING}"): pair.get("value", "") for pair in pairs}


def is_at_other_site(root: Element, name: str) -> bool:
    """Tell whether a guest is kept stopped for another site."""
    return read_stop_note(root, name).startswith(SITE)


def refuse_at_other_site(root: Element, name: str) -> None:
    """Raise UserError if a guest is kept stopped for another site: its disks are the base of its way back."""
    if is_at_other_site(root, name):
        remedy = "to bring it back, run " + advise(f"kvmha site back {name}", place="at the standby site")
        raise UserError(about(name, "is kept stopped, as it has left for another site"), remedy)


def read_last_backup(root: Element, name: str, note: str) -> str:
    """Return the id that ``write_last_backup`` has added to a stop with this note; nothing if there is none."""
    return _read_value(root, name, LAST_BACKUP) if read_stop_note(root, name) == note else ""


def write_last_backup(root: Element, name: str, note: str, backup: str) -> None:
    """Keep a guest stopped with this note, and with the id of a backup, which goes with the stop; empty for none."""
    cancel_stop(root, [name])
    element = editor.find_element(root, name)
    if element is not None:
        values = {"target-role": "Stopped", LEAVING: note, **({LAST_BACKUP: backup} if backup else {})}
        editor.add_block(root, element, "meta_attributes", f"{name}-{LEAVING}", "INFINITY", values)


def cancel_removal(root: Element, names: Iterable[str]) -> None:
    """Let resources run again that were stopped for a removal or a login. Half restored guests stay stopped."""
    cancel_stop(root, [name for name in names if read_stop_note(root, name) in (REMOVAL, LOGIN)])


def cancel_stop(root: Element, names: Iterable[str]) -> None:
    """Let resources run again that ``stop_resources`` has stopped."""
    for name in names:
        block = editor.find_element(root, f"{name}-{LEAVING}")
        if block is not None:
            editor.remove(block)


def _read_value(root: Element, name: str, key: str) -> str:
    pair = editor.find_element(root, f"{name}-{LEAVING}-{key}")
    return "" if pair is None else str(pair.get("value"))
