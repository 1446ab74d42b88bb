"""Rows: how values are stored, and what becomes of those that cannot be read."""

from __future__ import annotations

import pytest

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import Record
from kvmha.store.file_row import File
from kvmha.store.row import REFUSE, NewerFormat, Unreadable
from tests.fakes import FakeHost

PATH = "/var/lib/kvmha/note.json"
NOTE = File(place=PATH, content="a note", record="Note", format=2)
NOTES = NOTE.replace(place="/var/lib/kvmha/notes/", suffix=".json", most_entries=2)


class Note(Record):
    text: str


@pytest.mark.parametrize(("is_secret", "mode"), [(False, 0o644), (True, 0o600)])
def test_a_file_has_its_format_first_and_the_mode_of_its_row(is_secret, mode):
    host = FakeHost()
    NOTE.replace(is_secret=is_secret, ends_line=True).write(host, Note(text="a"))
    assert (host.files[PATH], host.permissions[PATH]) == (b'{"format": 2, "text": "a"}\n', mode)
    assert NOTE.read(host, Note) == Note(text="a")


@pytest.mark.parametrize(
    "text",
    ["", "[]", "null", "[" * 100_000, '{"text": "a"}', '{"format": "2"}', '{"format": 1}', '{"format": 2, "text": 1}'],
    ids=lambda text: text[:30],
)
def test_what_is_damaged_is_empty_or_refused_as_the_row_says(text):
    host = FakeHost()
    host.write(PATH, text)
    assert NOTE.read(host, Note) is None
    with pytest.raises(Unreadable, match=f"^{PATH}: damaged: "):
        NOTE.replace(unreadable=REFUSE).read(host, Note)


def test_a_newer_format_is_told_from_damage():
    with pytest.raises(NewerFormat, match=r"^web1: written by a newer kvmha \(upgrade kvmha on this node\)$"):
        NOTE.parse('{"format": 3}', Note, subject="web1")


def test_a_row_that_refuses_may_be_missing_but_not_out_of_reach(tmp_path):
    row = NOTE.replace(place=str(tmp_path / "note"), unreadable=REFUSE)
    assert row.read(Host(), Note) is None
    (tmp_path / "note").mkdir()
    with pytest.raises(UserError, match="cannot read: Is a directory"):
        row.read(Host(), Note)


def test_an_earlier_format_is_migrated():
    row = NOTE.replace(migrate=lambda old: {"format": 2, "text": old["words"]} if old["format"] == 1 else old)
    assert row.parse('{"format": 1, "words": "a"}', Note) == row.parse(row.render(Note(text="a")), Note)


def test_a_packed_row_is_read_back_and_its_damage_is_found():
    row = NOTE.replace(zlib_level=9)
    packed = row.render(Note(text="a"))
    assert "{" not in packed
    assert [row.load(text, Note) for text in (packed, packed[:-8], "!")] == [Note(text="a"), None, None]


def test_a_folder_keeps_its_newest_entries_and_no_name_leaves_it():
    host = FakeHost()
    for name in ("1", "2", "3/../4"):
        NOTES.entry(name).write(host, Note(text=name))
    host.write(f"{NOTES.path}/1.html", "")
    NOTES.prune(host, ".html")
    assert host.list_names(NOTES.path) == ["2.json", "3_.._4.json"]
