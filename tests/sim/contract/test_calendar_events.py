"""The played times of the package's timers beside those of systemd-analyze."""

from __future__ import annotations

import re
import shutil
import subprocess
import time

import pytest

from tests.sim.tools import calendar_events, units
from tests.sim.world import EPOCH

EVENTS = sorted({event for unit in units.read_installed()[0].values() for event in unit.get("OnCalendar", ())})


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
@pytest.mark.parametrize("event", EVENTS)
def test_an_event_has_the_times_that_systemd_gives_it(event):
    argv = ("env", "TZ=UTC", "systemd-analyze", "calendar", "--iterations=15", f"--base-time=@{EPOCH}", event)
    real = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    played = [EPOCH]
    for _ in range(15):
        played.append(calendar_events.find_next(event, played[-1]))
    assert re.findall(r": \w{3} (\S+ \S+) UTC", real) == [time.strftime("%F %T", time.gmtime(at)) for at in played[1:]]
