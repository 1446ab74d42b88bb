"""How far a backup or a restore is."""

from __future__ import annotations

from kvmha.operations.progress import Progress
from tests.fakes import FakeHost


def test_the_time_left_is_told_from_the_first_percent_on():
    host, lines = FakeHost(), []
    progress = Progress(host, lines.append, "reading", 4 << 20)
    for seconds, done in ((1, 512), (9, 4096), (30, 2 << 20)):
        host.sleep(seconds)
        progress.update(done)
    assert lines == ["reading: 0 % of 4 MiB", "reading: 50 % of 4 MiB, about 40 s left"]
