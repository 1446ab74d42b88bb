"""A drill as a person asks for it."""

from __future__ import annotations

from kvmha.record import Record


class DrillRequest(Record):
    """The options of kvmha drill plan and run, as they were typed; ``drill_spec`` checks them."""

    drill: str
    node: str | None = None
    guest: str | None = None
    link: str | None = None
    hold: str | None = None
    limit: str = "300"
    percent: str = "20"
    delay: str = "100"
    path: str = ""
    size: str = ""
    watch: tuple[str, ...] = ()
    every: str = "0.1"
    writes: tuple[str, ...] = ()
    description: str | None = None
    window: str = ""
    backup_command: str = ""
    backup_file: str = ""
    backup_age: str = ""
    level: int = 0
    """The fencing level, which only kvmha fence prove names."""
    destructive: bool = False
    open_gates: tuple[str, ...] = ()
    """The gates that count as open."""
