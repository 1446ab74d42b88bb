"""Lines on a terminal are broken between words; a program gets them whole."""

from __future__ import annotations

import pytest

from kvmha.cli import output
from kvmha.remedy import advise, remedies_of, with_remedy

LINE = "  !! web1: cannot start on n2: 3.1 GiB of memory missing, and n3 has another machine type  [no-room]"


@pytest.mark.parametrize("width", [40, 60, 80])
def test_words_stay_whole_and_later_pieces_are_indented(capsys, monkeypatch, width):
    monkeypatch.setenv("COLUMNS", str(width))
    output.print_wrapped([LINE, "short"])
    *pieces, last = capsys.readouterr().out.splitlines()
    assert " ".join(piece.strip() for piece in pieces) == LINE.strip()
    assert max(map(len, pieces)) <= width
    assert all(piece.startswith("      ") for piece in pieces[1:])
    assert last == "short"


def test_without_a_terminal_a_line_stays_a_line(capsys, monkeypatch):
    monkeypatch.delenv("COLUMNS", raising=False)
    output.print_wrapped([LINE])
    assert capsys.readouterr().out == f"{LINE}\n"


def test_a_word_that_is_longer_than_the_terminal_can_still_be_copied():
    path = "/var/lib/kvmha/drills/20260101T000000-power-cut-n1.html"
    assert path in output.wrap_line(f"  report: {path}", 40).split()


def test_so_can_the_command_of_a_remedy():
    line = with_remedy("web2: its switch is not finished", advise("kvmha site back web2", "continues"))
    wrapped = output.wrap_line(line, 44)
    assert wrapped == "web2: its switch is not finished\n    (kvmha site back web2 continues)"
    assert remedies_of(wrapped) == remedies_of(line)
