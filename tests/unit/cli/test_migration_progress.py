"""What is shown of moves while they are under way."""

from __future__ import annotations

import io
from types import SimpleNamespace

import pytest
from rich.console import Console

from kvmha.cli.maintenance import migration_progress
from kvmha.tools.libvirt import Progress

UNDER_WAY = Progress(
    elapsed_s=2.0, total_mib=1000, processed_mib=300, remaining_mib=250, speed_mib_s=100, dirty_mib_s=50, round=3,
    downtime_ms=120, throttle=0, post_copy_requests=0, setup_ms=10, is_post_copy=False,
)  # fmt: skip


def move(progress=None, elapsed=4.0):
    guest = SimpleNamespace(name="web1")
    return SimpleNamespace(guest=guest, source="n1", target="n2", progress=progress, elapsed=elapsed)


def forecast(seconds):
    return {"web1": SimpleNamespace(seconds=seconds)}


def test_before_libvirt_says_anything_the_forecast_does():
    assert migration_progress.progress_cells(move(), {})[0::7] == ("n1 -> n2", "4 s")
    assert migration_progress.progress_cells(move(), forecast(20.0))[-1] == "16 s left"


def test_a_move_shows_its_round_what_went_over_and_what_is_left():
    assert migration_progress.progress_cells(move(UNDER_WAY), {}) == (
        "n1 -> n2", "[##################......]  75 %", "round 3", "300 MiB sent", "50 MiB/s written", "100 MiB/s sent",
        "pause 120 ms", "5 s left",
    )  # fmt: skip
    assert migration_progress.progress_cells(move(UNDER_WAY.replace(is_post_copy=True)), {})[2] == "post-copy"


@pytest.mark.parametrize(
    ("seconds", "dirty", "said"), [(10.0, 50, "6 s left"), (3.0, 50, "5 s left"), (3.0, 100, "no end in sight")]
)
def test_the_time_left_is_the_forecasts_until_that_has_passed(seconds, dirty, said):
    assert migration_progress.progress_cells(move(UNDER_WAY.replace(dirty_mib_s=dirty)), forecast(seconds))[-1] == said


def test_a_terminal_of_80_columns_shows_all_of_each_move(monkeypatch):
    shown = []
    monkeypatch.setattr("rich.live.Live.update", lambda _live, text, refresh: shown.append(text))
    busy = UNDER_WAY.replace(processed_mib=123456, dirty_mib_s=1234, speed_mib_s=1234, downtime_ms=1234, round=12)
    with migration_progress._LiveDisplay({}) as draw:
        draw((move(busy), move()))
    console = Console(width=80, file=io.StringIO())
    console.print(shown[0])
    assert console.file.getvalue().splitlines() == [
        "web1  n1 -> n2  [##################......]  75 %  no end in sight",
        "  round 12, 123456 MiB sent, 1234 MiB/s written, 1234 MiB/s sent, pause 1234 ms",
        "web1  n1 -> n2  4 s",
    ]
