"""sbd: its settings, the header of its disks, and the watchdog that it feeds (sbd(8))."""

from __future__ import annotations

import re
from collections.abc import Mapping

from kvmha.host import Host, read_or_empty
from kvmha.policy.hosts.node_facts import Watchdog

SETTINGS = ("/etc/default/sbd", "/etc/sysconfig/sbd")
"""Debian's place, and that of the others."""

WATCHDOGS = "/sys/class/watchdog"


def parse_settings(text: str) -> dict[str, str]:
    """Return ``KEY=value`` lines, as the shell and systemd read them, quotes taken off."""
    settings = {}
    for line in text.splitlines():
        name, equals, value = line.strip().partition("=")
        if equals and name.isidentifier():
            settings[name] = value.strip().strip("\"'")
    return settings


def read_settings(host: Host) -> dict[str, str]:
    """Return this node's settings, none where sbd is not installed. Raises OSError for a file that cannot be read."""
    for path in SETTINGS:
        if host.exists(path):
            return parse_settings(host.read(path))
    return {}


def node_name(settings: Mapping[str, str], host_name: str) -> str:
    """Return the name by which sbd looks for its slot, and for its node in Pacemaker: the last -n, or the host's."""
    names = re.findall(r"""(?:^|\s)-[czDPRTWZv]*n\s*["']?([^\s"']+)""", settings.get("SBD_OPTS", ""))
    return names[-1] if names else host_name


def dump_argv(device: str) -> tuple[str, ...]:
    """Return the command that prints the header of a disk."""
    return ("sbd", "-d", device, "dump")


def parse_dump(text: str) -> dict[str, int]:
    """Return the times of a header in seconds: watchdog, allocate, loop and msgwait."""
    timeouts = {}
    for line in text.splitlines():
        name, colon, value = line.partition(":")
        inside = name.partition("(")[2].partition(")")[0].strip()
        if colon and name.strip().startswith("Timeout") and value.strip().isdigit():
            timeouts[inside] = int(value)
    return timeouts


def find_watchdog(host: Host) -> Watchdog | None:
    """Return the first watchdog that the kernel has, None if it has none."""
    for name in host.list_names(WATCHDOGS):
        folder = f"{WATCHDOGS}/{name}"
        limit = read_or_empty(host, f"{folder}/timeout").strip()
        return Watchdog(
            device=f"/dev/{name}",
            identity=read_or_empty(host, f"{folder}/identity").strip(),
            timeout_s=int(limit) if limit.isdigit() else None,
        )
    return None
