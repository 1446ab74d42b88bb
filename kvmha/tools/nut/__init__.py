"""Network UPS Tools: what a UPS says (upsc), and the one that this host's upsmon watches."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError, Host
from kvmha.policy.maintenance.shutdown import UpsState

FOLDERS = ("/etc/nut", "/etc/ups")
"""Where Debian has NUT's files, and where RHEL and SLES have them."""

TIMEOUT_S = 3.0

FLAG_LIMIT_S = 25.0
"""Seconds for a primary upsmon to set its flag: it waits 15 s for the secondaries."""


def parse_state(text: str) -> UpsState | None:
    """Read the output of upsc; None if the UPS is neither on mains nor on battery, as while its driver starts."""
    values = dict(line.partition(": ")[::2] for line in text.splitlines())
    flags = values.get("ups.status", "").split()
    if not {"OL", "OB"} & set(flags):
        return None
    return UpsState(
        is_on_battery="OB" in flags,
        is_forced="FSD" in flags,
        runtime_s=_parse_seconds(values.get("battery.runtime")),
        warning_s=_parse_seconds(values.get("battery.runtime.low")),
    )


def _parse_seconds(text: str | None) -> float | None:
    return float(text) if text and text.replace(".", "", 1).isdecimal() else None


def query_state(host: Host, ups: str, timeout: float = TIMEOUT_S) -> UpsState | None:
    """Return what a UPS says, by its name such as ups@nas; None if it does not answer."""
    try:
        return parse_state(host.run("upsc", ups, timeout=timeout).out)
    except CommandError:
        return None


def _list_feeding(text: str) -> list[list[str]]:
    """Return the words of each line MONITOR whose UPS feeds this host."""
    lines = [words for words in map(str.split, text.splitlines()) if words[:1] == ["MONITOR"] and len(words) > 5]
    return [words for words in lines if words[2] != "0"]


def read_password(host: Host) -> str:
    """Return the password with which this host's upsmon logs in; empty if that is not known."""
    for folder in FOLDERS:
        with contextlib.suppress(OSError, ValueError):
            (words,) = _list_feeding(host.read(f"{folder}/upsmon.conf"))
            return words[4]
    return ""


def parse_monitored(text: str) -> tuple[str, bool]:
    """Return the UPS of an upsmon.conf, and whether this host is its primary; no name unless exactly one feeds it."""
    feeding = _list_feeding(text)
    if len(feeding) != 1:
        return "", False
    return feeding[0][1].strip('"'), feeding[0][-1] in ("primary", "master")


def read_monitored(host: Host) -> tuple[str, bool]:
    """Return the same for this host."""
    for folder in FOLDERS:
        with contextlib.suppress(OSError):
            return parse_monitored(host.read(f"{folder}/upsmon.conf"))
    return "", False


def is_set_up_by_kvmha(host: Host) -> bool:
    """Tell whether this host's upsmon.conf is that of a cluster.yaml."""
    for folder in FOLDERS:
        with contextlib.suppress(OSError):
            return "# kvmha wrote this file" in host.read(f"{folder}/upsmon.conf")
    return False


def request_power_cycle(host: Host) -> None:
    """Have the primary's halt switch the UPS off, which comes on again with the mains. Raises CommandError."""
    is_requested = False
    for _ in host.poll(FLAG_LIMIT_S, 1.0):
        if host.run("upsmon", "-K", timeout=TIMEOUT_S, ok=None).rc == 0:
            return
        if not is_requested:
            host.run("upsmon", "-c", "fsd", timeout=TIMEOUT_S)
            is_requested = True
