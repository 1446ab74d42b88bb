"""Alerts that end outside the causes of the status: those of backups, and of the second site.

The node that has sent one keeps it, and asks at each turn of that timer whether its problem lasts. So it does not
matter which node or command has ended it.
"""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Callable
from typing import Any, Literal

from kvmha import alert
from kvmha.alert import OVER, Alert, channels
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.store.files import OPEN_ALERTS

Source = Literal["backup", "standby", "home"]
"""Whose records tell of the end."""


class OpenAlert(Record):
    """A problem of which people know."""

    problem: Problem

    _problem_keys = ("code", "subject", "said")


def tell(host: Host, source: Source, problem: Problem) -> None:
    """Send an alert, and keep it. Never raises."""
    alert.tell(host, problem)
    keep(host, source, problem)


def keep(host: Host, source: Source, problem: Problem) -> None:
    """Keep an alert whose problem is in the records. Never raises."""
    name = f"{source}-{problem.code}-{zlib.crc32(problem.subject.encode()):08x}"
    with contextlib.suppress(OSError):
        OPEN_ALERTS.entry(name).write(host, OpenAlert(problem=problem))


def send_ends(host: Host, source: Source, is_lasting: Callable[[Problem], bool]) -> None:
    """Say of each kept alert whose problem has gone that it is over. Raises what ``is_lasting`` does."""
    with contextlib.suppress(OSError):
        for name in (name for name in OPEN_ALERTS.list_entries(host) if name.startswith(f"{source}-")):
            kept = OPEN_ALERTS.entry(name).read(host, OpenAlert)
            if kept is None or not is_lasting(kept.problem):
                # First, or a read-only /var would repeat it at each turn.
                OPEN_ALERTS.entry(name).remove(host)
                if kept is not None:
                    _send_end(host, kept.problem)


def _send_end(host: Host, problem: Problem) -> None:
    _allow_repeat(host, channels.make_key(alert.from_problem(problem)))
    end = Alert(
        kind=OVER,
        subject=problem.subject,
        sentence="over: " + str(problem),
        facts={"cause": problem.code},
        title=f"{own_name(host)}: over: {problem.code} {problem.subject}",
        is_once=True,
    )
    alert.send(host, end, seconds=alert.TIMEOUT_S)


def _allow_repeat(host: Host, ended: str) -> None:
    """Let the next alert with that key be sent at once."""

    def edit(state: dict[str, Any]) -> channels.Decision:
        last = {key: [0.0 if key == ended else at, count] for key, (at, count) in state.get("last", {}).items()}
        return True, 0, {**state, "last": last}

    channels.update_state(host, edit)
