"""How far a copy is."""

from __future__ import annotations

from kvmha.actions.command_frame.progress import Progress
from tests.fakes import FakeHost


def test_the_time_left_is_told_from_the_first_percent_on():
    host = FakeHost()
    lines = []
    progress = Progress(host, lines.append, "reading", 4 << 20)
    for seconds, done in ((1, 512), (9, 4096), (30, 2 << 20)):
        host.sleep(seconds)
        progress.update(done)
    assert lines == ["reading: 0 % of 4 MiB", "reading: 50 % of 4 MiB, about 40 s left"]


def test_what_an_earlier_run_has_done_tells_nothing_of_the_rate():
    host = FakeHost()
    lines = []
    progress = Progress(host, lines.append, "copying")
    progress.skip(2 << 20)
    host.sleep(10)
    progress.update(3 << 20, 4 << 20)
    assert lines == ["copying: 75 % of 4 MiB, about 10 s left"]


def test_a_terminal_has_a_bar_that_goes_at_the_end(capsys, monkeypatch):
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    host = FakeHost()
    lines = []
    progress = Progress(host, lines.append, "copying", 4 << 20)
    host.sleep(10)
    progress.update(1 << 20)
    progress.update(4 << 20)
    bar = "copying: [#####...............] 25 % of 4 MiB, about 30 s left"
    assert (lines, capsys.readouterr().err) == ([], f"\x1b[K{bar}\r\x1b[K\r")
